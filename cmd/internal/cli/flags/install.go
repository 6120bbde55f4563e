package flags

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/text/unicode/norm"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/input"
)

// Layered annotates a command that reads further settings after its command line,
// and then calls CheckSchemes itself.
const Layered = "holdfast-layered"

// Install applies the input layer to the flags and arguments of a complete command tree.
func Install(root *cobra.Command) {
	wrapFlags(root)
	root.SetGlobalNormalizationFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(strings.ToLower(strings.ReplaceAll(input.Trim(name), "_", "-")))
	})
	root.SetFlagErrorFunc(flagError)
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		if err := checkReplacedValues(cmd); err != nil {
			return err
		}
		if _, ok := cmd.Annotations[Layered]; ok {
			return nil
		}
		normalizeArgs(cmd, args)
		if Changed(cmd, "lock") {
			warnOfPadding(cmd, cmd.Flag("lock").Value.String())
		}
		return errors.Join(checkEnvPaths(cmd.Flags()), CheckSchemes(cmd.Flags()))
	}
}

func wrapFlags(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		f.Value = normalized{rawValue(f), f}
		if f.DefValue == "[]" {
			f.DefValue = "" // the help recognizes an empty list by the value's type
		}
	}
	cmd.Flags().VisitAll(wrap)
	cmd.PersistentFlags().VisitAll(wrap)
	if runsCommand(cmd) {
		cmd.InitDefaultHelpFlag()
		help := cmd.Flags().Lookup("help")
		help.Value = ownHelp{help.Value, cmd}
	}
	for _, sub := range cmd.Commands() {
		wrapFlags(sub)
	}
}

func runsCommand(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, " -- CMD") }

// lacksDash reports whether the arguments parsed so far have a command without "--" before it.
func lacksDash(cmd *cobra.Command) bool { return runsCommand(cmd) && cmd.Flags().NArg() > ownArgs(cmd) }

// ownArgs returns how many arguments the usage line has before the flags and the command.
func ownArgs(cmd *cobra.Command) int {
	before, _, _ := strings.Cut(cmd.Use, " [")
	return max(len(strings.Fields(before))-1, 1)
}

// ownHelp keeps "run NAME df -h" from printing the help and succeeding.
type ownHelp struct {
	pflag.Value
	cmd *cobra.Command
}

func (h ownHelp) Set(text string) error {
	if lacksDash(h.cmd) {
		return errors.New("the flag follows the command")
	}
	return h.Value.Set(text)
}

// normalizeArgs treats the first argument according to its name in the usage line.
func normalizeArgs(cmd *cobra.Command, args []string) {
	usage := strings.Fields(cmd.Use)
	if len(usage) < 2 || len(args) == 0 {
		return
	}
	switch strings.Trim(usage[1], "[]") {
	case "NAME":
		warnOfPadding(cmd, args[0])
	case "PREFIX":
		args[0] = norm.NFC.String(args[0])
	case "ID", "NAME|ID", "TOKEN":
		args[0] = input.Clean(args[0])
	case "FILE", "OLD":
		// A backup may have any name, and a wrong one is reported as missing.
		if path, err := input.Path(args[0], input.LookupEnv); err == nil {
			args[0] = path
		}
	}
}

// CheckPadding refuses a name or key that only looks like the one on the other hosts.
func CheckPadding(what, text string) error {
	if trimmed := input.Trim(text); trimmed != text {
		return exit.Usagef("%s %s starts or ends with white space, so it is different from %s", what, input.Quote(text), input.Quote(trimmed))
	}
	return nil
}

// warnOfPadding is for the commands that take no lock, because an operator must reach one that a
// program holds under such a name. The others, which can all arm a gate, refuse the name.
func warnOfPadding(cmd *cobra.Command, name string) {
	takesLock := cmd.Flags().Lookup("arm") != nil && !Changed(cmd, "show")
	if err := CheckPadding("the name", name); err != nil && !takesLock && CheckLockName(name) == nil {
		diag.Printer(cmd)("warning: %s", exit.Message(err))
	}
}

// checkEnvPaths validates the variables that the help names as defaults of paths.
func checkEnvPaths(fs *pflag.FlagSet) (err error) {
	fs.VisitAll(func(f *pflag.Flag) {
		name := EnvName(f.Name)
		if f.Changed || !IsPath(f) || !strings.Contains(f.Usage, "$"+name) {
			return
		}
		text, _ := input.LookupEnv(name)
		if _, _, cause := kindOf(f).normalize(text, input.LookupEnv); cause != nil {
			err = exit.Usagef("environment variable %s=%s: %w", name, Quote(f, text), cause)
		}
	})
	return err
}

func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); lacksDash(cmd) {
		return MissingDash(cmd, append(args, "…"))
	}
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return exit.Usagef("invalid value %s for --%s: %w", Quote(e.GetFlag(), e.GetValue()), e.GetFlag().Name, e.Unwrap())
	}
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if name := SimilarFlag(cmd.Flags(), e.GetSpecifiedName()); name != "" {
			return exit.Usagef("%.200s; did you mean --%s?", err, name)
		}
	}
	return exit.Usagef("%.200s; see '%s --help'", err, cmd.CommandPath())
}

// SimilarFlag returns the name of a flag that typed may be a misspelling of, or "".
func SimilarFlag(fs *pflag.FlagSet, typed string) (name string) {
	fs.VisitAll(func(f *pflag.Flag) {
		if name == "" && !f.Hidden && input.Similar(typed, f.Name) {
			name = f.Name
		}
	})
	return name
}
