package runcmd

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/engine/cluster"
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
	case !given && f.remember > 0:
		return exit.Usagef("--remember needs --once-for KEY")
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
	case trimmed != f.onceFor:
		stderr.Printf("warning: the key %s starts or ends with white space, so it is different from %s", key, input.Quote(trimmed))
	}
	return nil
}

// alreadyRun explains the refusal of a key.
func (r *runRequest) alreadyRun(run *cluster.Run) error {
	refusal := fmt.Sprintf("lock %q is closed for this key: %s", r.name, render.RunText(*run))
	switch run.Outcome {
	case cluster.RunFailed, cluster.RunLost:
		return fmt.Errorf("%s; to repeat it, add --retry-failed", refusal)
	case cluster.RunSucceeded:
		return fmt.Errorf("%s; %s", refusal, r.clearAdvice())
	}
	return errors.New(refusal)
}

// describeRun returns the variables that tell the command about its run. It warns if the
// lock cannot honour --remember.
func (r *runRequest) describeRun(lock heldLock) []string {
	if r.acquire.OnceFor == "" {
		return nil
	}
	attempt := r.client.AttemptOf(lock.(*holdfast.Grant))
	if attempt.ForgottenEarly > 0 && r.acquire.Remember > 0 {
		r.stderr.Printf("warning: lock %q has forgotten %d keys early, because it has too many: they can run again", r.name, attempt.ForgottenEarly)
	}
	env := []string{flags.EnvOnceFor + "=" + r.acquire.OnceFor}
	if attempt.Number > 0 { // older servers do not report it
		env = append(env, flags.EnvAttempt+"="+strconv.Itoa(attempt.Number))
	}
	return env
}

// recordExit makes the release report how the command ended.
func (r *runRequest) recordExit(lock heldLock, end supervise.Result) {
	if r.acquire.OnceFor == "" {
		return
	}
	status := cluster.Exit{Code: end.Code}
	if end.Signal != 0 {
		status.Signal = output.SignalName(end.Signal)
	}
	_ = r.client.SetExit(lock.(*holdfast.Grant), status) // the name of a signal is valid
}
