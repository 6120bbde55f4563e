package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/base/lazyregexp"
)

// The columns of the help: a flag's description begins at helpIndent and wraps at helpWidth.
const helpIndent, helpWidth = 30, 88

// A flagGroup is a heading of the help, with its flags in the order of their importance.
type flagGroup struct{ title, names string }

var (
	leaseFlags   = flagGroup{"The lease", "ttl grace max-hold label value"}
	fencingFlags = flagGroup{"Fencing", "fence trust-proxy allow-unused-fence arm arm-header-file audience share-session require-fencing"}
	serviceFlags = flagGroup{"Where the lock is kept", "engine server service-domain auth-token-file ca cert key"}
)

// flagGroups sorts the flags of the commands that have many. Other flags come first, under "Flags".
var flagGroups = map[string][]flagGroup{
	"holdfast run": {
		{"Waiting and sharing", "wait no-wait conflict-exit-code shared limit"},
		{"Running once", "schedule time-zone once-for retry-failed remember once-per"},
		{fencingFlags.title, "output " + fencingFlags.names},
		{leaseFlags.title, leaseFlags.names + " allow-leftovers let-finish"},
		serviceFlags,
	},
	"holdfast cron": {
		{"The schedule", "time-zone schedule retry-failed wait no-wait remember"},
		{fencingFlags.title, "output " + fencingFlags.names},
		{leaseFlags.title, leaseFlags.names + " allow-leftovers"},
		serviceFlags,
	},
	"holdfast elect": {
		{"Campaigning", "prefer rest stop-on-success stop-on-failure forward-sighup health-listen"},
		{"Observing", "show follow output"},
		fencingFlags, leaseFlags, serviceFlags,
	},
	"holdfast serve": {
		{"Clients", "listen advertise allowed-hosts etcd-listen etcd-advertise"},
		{"The cluster", "initial-cluster join peer-listen peer-advertise heartbeat-interval election-timeout"},
		{"Security", "cert key ca client-certs peer-cert peer-key peer-ca operator-token-file operator-cert-name sequencer-key insecure"},
		{"Limits", "max-sessions max-state-bytes snapshot-every"},
		{"Monitoring", "console metrics-listen log-level log-format pprof"},
	},
	"holdfast gate http": {
		{"Signed tokens", "sequencer-keys audience"},
		{"TLS", "cert key ca insecure"},
		{"Reporting and logging", "report-to report-token-file report-ca report-cert report-key log-level log-format"},
	},
}

// printHelp puts a command's usage line and examples before its description, which cobra would
// print first. A group keeps cobra's order, because its description is short.
func printHelp(cmd *cobra.Command, _ []string) {
	usage, flags, found := strings.Cut(cmd.UsageString(), "\nFlags:\n")
	if found {
		own, rest, more := strings.Cut(flags, "\n\n")
		flags = "\nFlags:\n" + groupFlags(own, flagGroups[cmd.CommandPath()]) + engineFlag(cmd)
		if more {
			flags += "\n" + wrapFlags(rest)
		}
	}
	description := strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short))
	if found && cmd.Long != "" && !cmd.HasSubCommands() {
		fmt.Fprintf(cmd.OutOrStdout(), "%s\n%s\n%s", usage, description, flags)
		return
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s%s", description, usage, flags)
}

// engineFlag describes --engine for a group that lists --server. Cobra leaves it out, because
// each subcommand that can use an engine has a flag of its own.
func engineFlag(group *cobra.Command) string {
	if group.PersistentFlags().Lookup("server") == nil {
		return ""
	}
	var names []string
	engine := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, sub := range group.Commands() {
		if f := sub.Flags().Lookup("engine"); f != nil {
			if names == nil {
				engine.AddFlag(f)
			}
			names = append(names, sub.Name())
		}
	}
	if names == nil {
		return ""
	}
	return "\nFlags of " + strings.Join(names, ", ") + ":\n" + wrapFlags(engine.FlagUsages())
}

// groupFlags arranges cobra's list of flags, which has one on each line, under headings.
func groupFlags(list string, groups []flagGroup) string {
	lines := strings.Split(strings.TrimRight(list, "\n"), "\n")
	var grouped strings.Builder
	for _, group := range groups {
		grouped.WriteString("\n" + group.title + ":\n")
		for name := range strings.FieldsSeq(group.names) {
			i := slices.IndexFunc(lines, func(line string) bool {
				m := flagLine().FindStringSubmatch(line)
				return m != nil && m[2] == name
			})
			if i >= 0 {
				grouped.WriteString(lines[i] + "\n")
				lines = slices.Delete(lines, i, i+1)
			}
		}
	}
	return wrapFlags(strings.Join(lines, "\n") + "\n" + grouped.String())
}

// flagLine matches a flag with its placeholder, its name, and its description.
var flagLine = lazyregexp.New(`^(  (?:-\w, |    )--([\w-]+).*?) {2,}(\S.*)`)

// helpWord matches what must stay on one line.
var helpWord = lazyregexp.New(`(?:\(default:? )?\S+`)

// wrapFlags wraps the lines of a text that describe flags.
func wrapFlags(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		m := flagLine().FindStringSubmatch(line)
		if m == nil {
			b.WriteString(line)
			continue
		}
		b.WriteString(m[1])
		column := utf8.RuneCountInString(m[1])
		for i, word := range helpWord().FindAllString(m[3], -1) {
			length := utf8.RuneCountInString(word)
			if i == 0 && column+2 > helpIndent || column+1+length > helpWidth {
				b.WriteString("\n")
				column = 0
			}
			gap := max(helpIndent-column, 1)
			b.WriteString(strings.Repeat(" ", gap) + word)
			column += gap + length
		}
		b.WriteString("\n")
	}
	return b.String()
}
