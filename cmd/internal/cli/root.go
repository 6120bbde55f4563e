// Package cli assembles the holdfast command. Each subpackage whose name ends in
// "cmd" implements a group of subcommands; the others hold what they share.
package cli

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/auditcmd"
	"holdfast/cmd/internal/cli/authcmd"
	"holdfast/cmd/internal/cli/backupcmd"
	"holdfast/cmd/internal/cli/buildinfo"
	"holdfast/cmd/internal/cli/clustercmd"
	"holdfast/cmd/internal/cli/consolecmd"
	"holdfast/cmd/internal/cli/croncmd"
	"holdfast/cmd/internal/cli/drillcmd"
	"holdfast/cmd/internal/cli/electcmd"
	"holdfast/cmd/internal/cli/enginecmd"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gatecmd"
	"holdfast/cmd/internal/cli/holdcmd"
	"holdfast/cmd/internal/cli/initcmd"
	"holdfast/cmd/internal/cli/jobcmd"
	"holdfast/cmd/internal/cli/labcmd"
	"holdfast/cmd/internal/cli/lockcmd"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/runcmd"
	"holdfast/cmd/internal/cli/servecmd"
	"holdfast/cmd/internal/cli/sessioncmd"
	"holdfast/cmd/internal/cli/simcmd"
	"holdfast/cmd/internal/cli/stagecmd"
	"holdfast/cmd/internal/cli/tokencmd"
	"holdfast/cmd/internal/cli/topcmd"
	"holdfast/cmd/internal/cli/valuecmd"
)

// Execute runs one command line, prints its error if any, and returns the exit code.
func Execute(args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == simcmd.WorkerCommand {
		return simcmd.WorkerMain(args[1:])
	}
	addCommands := addAllCommands
	if len(args) > 0 && args[0] == "run" { // it starts with every job, and needs no other command
		addCommands = func(root *cobra.Command) { root.AddCommand(runcmd.NewRun()) }
	}
	root := newRoot(addCommands)
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		flags.InstallCompletion(root, completeArg)
	}
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(context.Background())
	err = remote.ExplainRedirect(cmd, remote.ExplainDenied(cmd, err))
	if err != nil {
		if text := err.Error(); text != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "holdfast: %s\n", output.PrintableLines(text))
		}
	}
	return exit.Code(err)
}

// NewRoot returns the root command with all its subcommands.
func NewRoot() *cobra.Command { return newRoot(addAllCommands) }

func newRoot(addCommands func(root *cobra.Command)) *cobra.Command {
	root := flags.Group("holdfast", "A distributed lock and lease service with fencing tokens")
	root.Long = `Holdfast is a distributed lock and lease service with fencing tokens.

Start a server with 'holdfast serve', then run a command under a lock with
'holdfast run NAME -- COMMAND'.

To keep the locks in PostgreSQL instead of a server, set HOLDFAST_ENGINE to the
database's URL. etcd, ZooKeeper and Redis work too; see 'holdfast run --help'.

` + exit.Help + `
Some commands have more; see their --help.`
	root.SilenceErrors, root.SilenceUsage = true, true
	addVersionFlag(root)
	root.SetHelpFunc(printHelp)
	addCommands(root)
	flags.Install(root)
	checkInput := root.PersistentPreRunE
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		remote.WarnOfGuesses(cmd)
		return checkInput(cmd, args)
	}
	disableUnsupported(root, runtime.GOOS)
	return root
}

func addAllCommands(root *cobra.Command) {
	addGroup(root, "Locks", runcmd.NewRun(), croncmd.New(), electcmd.New(),
		lockcmd.New(holdcmd.Commands()...), jobcmd.New(), valuecmd.New(), sessioncmd.New())
	addGroup(root, "Fencing", gatecmd.New(), tokencmd.NewToken(), tokencmd.NewSequencer(), auditcmd.NewRefusals())
	addGroup(root, "Operations", servecmd.NewServe(), clustercmd.New(), enginecmd.New(), consolecmd.New(),
		authcmd.New(), topcmd.New(), auditcmd.NewAudit(), backupcmd.NewBackup(),
		backupcmd.NewRestore(), backupcmd.NewRecover())
	addGroup(root, "Learning and testing", servecmd.NewDev(), drillcmd.New(), labcmd.New(), simcmd.New())
	root.AddCommand(stagecmd.NewWorker(), stagecmd.NewSweeper(), initcmd.NewCopyKeys(), idleCmd(), versionCmd())
}

// addVersionFlag adds --version. Cobra's own flag needs a template for our format, and
// executing any template makes the linker keep every exported method of the program.
func addVersionFlag(root *cobra.Command) {
	wanted := root.Flags().BoolP("version", "v", false, "version for holdfast")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if !*wanted {
			return flags.RequireSubcommand(cmd, args)
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), buildinfo.Read())
		return err
	}
}

// completeArg returns the completion of a command's first argument, or nil.
func completeArg(cmd *cobra.Command, placeholder string) cobra.CompletionFunc {
	switch {
	case placeholder == "NAME|ID":
		return remote.CompleteMembers
	case (placeholder == "NAME" || placeholder == "PREFIX") && !strings.HasPrefix(cmd.CommandPath(), "holdfast cluster"):
		return remote.CompleteLocks
	}
	return nil
}

// addGroup adds commands under one heading of the help.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
}
