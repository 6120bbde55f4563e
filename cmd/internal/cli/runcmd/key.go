package runcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/internal/calendar"
	"holdfast/internal/input"
	"holdfast/internal/lazyregexp"
)

// unexpanded matches a key that a shell or a template should have replaced. Such a key never
// changes, so its job would run once and then be skipped.
var unexpanded = lazyregexp.New(strings.Join([]string{
	`^\$(\(.*|[A-Za-z_]\w*)$`,                // $(today) or $day as the whole key
	`\$\((date\b|[A-Z_][A-Z0-9_]*[)=]|\w+ )`, // db-$(date +%F), db-$(JOB)
	`\$(\{[A-Za-z_{]|[A-Z_]{2})`,             // db-${day}, db-$DAY
	"^`.*`$|`date\\b",                        // `date +%F`
	`\{\{\s*[A-Za-z.].*\}\}`,                 // {{ ds }}
	`^%[A-Za-z_]{3,}%$|%F$|%Y-?%m`,           // %DATE%, and formats of date(1)
}, "|"))

// periodic matches a key that plainly says how often the job should run.
var periodic = lazyregexp.New(`(?i)^(@\w+( .*)?|(every|each|once (a|per)) .+|((minute|hour|night|week|month|quarter|year|annual|dai)ly)|minute|hour|day|week|month|year|today|now|yesterday)$`)

// namesAPeriod reports whether a key is a duration, a cron schedule or a word such as "daily".
func namesAPeriod(key string) bool {
	_, notDuration := input.Duration(key)
	_, notCron := calendar.Parse(key, "")
	isNumber := strings.Trim(key, "0123456789") == ""
	return notDuration == nil && !isNumber || notCron == nil || periodic().MatchString(key)
}

// isFlag reports whether text is a flag of cmd. --once-for takes the next flag as its value
// if the variable between them is unset.
func isFlag(cmd *cobra.Command, text string) bool {
	text, _, _ = strings.Cut(text, "=")
	name, long := strings.CutPrefix(text, "--")
	return text == "-h" || long && (name == "" || flags.Lookup(cmd, name) != nil)
}

// checkKey validates --once-for and --remember. An empty key is refused: it usually comes
// from an unset variable, and would let the job run on every host.
func (f *runFlags) checkKey(cmd *cobra.Command, stderr *diag.AsyncWriter) error {
	switch given := cmd.Flags().Changed("once-for"); {
	case !given && f.remember > 0 && len(f.schedule) == 0:
		return exit.Usagef("--remember needs --once-for KEY or --schedule CRON")
	case !given:
		return nil
	case f.oncePer > 0 || f.shared || f.limit > 1:
		return exit.Usagef("--once-for cannot be combined with --once-per, --shared or --limit")
	}
	if err := flags.CheckRunKey(f.onceFor); err != nil {
		return fmt.Errorf("--once-for: %w", err)
	}
	switch key, trimmed := input.Quote(f.onceFor), input.Trim(f.onceFor); {
	case isFlag(cmd, trimmed):
		return exit.Usagef("--once-for: the key %s is a flag; if a variable should supply the key, set it and quote it", key)
	case unexpanded().MatchString(trimmed):
		return exit.Usagef("--once-for: the key %s was not expanded, so it would never change; compute it in a shell, within double quotes", key)
	case namesAPeriod(trimmed):
		stderr.Printf("warning: --once-for takes a key, not a period: %s never changes, so the job runs once and is then skipped for as long as the key is remembered\n"+
			"use --schedule for a job that recurs, or --once-per for a minimum interval", key)
	case trimmed != f.onceFor:
		stderr.Printf("warning: the key %s starts or ends with white space, so it is different from %s", key, input.Quote(trimmed))
	}
	return nil
}

// warnOfVariables names the variables that look like settings of run, but are not. Without its
// key, for example, the job would run on every host.
func warnOfVariables(cmd *cobra.Command, stderr *diag.AsyncWriter) {
	nested := input.Getenv("HOLDFAST_LOCK") != "" // an enclosing run has set the variables of its own grant
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		name := flags.EnvName(f.Name)
		isRead := strings.Contains(f.Usage, "$"+name) || nested && slices.Contains(flags.EnvGrant, name)
		if !f.Changed && !isRead && input.Getenv(name) != "" {
			stderr.Printf("warning: %s is set, but run does not read it; use the flag --%s", name, f.Name)
		}
	})
}
