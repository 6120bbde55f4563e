package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Story describes a violation with the events of its calls, and the faults and revocations that they met.
func (h *History) Story(v Violation) string {
	type line struct {
		at   Instant
		text string
	}
	var lines []line
	add := func(at Instant, format string, args ...any) {
		l := line{at, fmt.Sprintf(format, args...)}
		if at != 0 && !slices.Contains(lines, l) {
			lines = append(lines, l)
		}
	}
	for _, c := range v.Calls {
		name := fmt.Sprintf("call %d of %s", c.ID, c.Client.Host)
		add(c.Asked, "%s (TTL %v) asks for %s", name, c.Client.TTL, c.Request)
		add(c.Abandoned, "%s is abandoned", name)
		add(c.Granted, "%s is granted %s", name, describeGrant(c))
		add(c.Warned, "%s finds its grant lost", name)
		add(c.Wrote, "%s has its write %s", name, c.Write)
		add(c.Leaving, "%s ends its work (failed: %t)", name, c.Failed)
		add(c.Answered, "%s: %s", name, strings.TrimSpace(string(c.Answer)+" "+c.Message))
		if c.metClose() {
			add(c.Client.Closing, "%s closes", c.Client.Host)
		}
		for _, f := range h.Faults {
			if f.Host == c.Client.Host && c.lifetime().overlaps(span{f.From, f.To}) {
				add(f.From, "fault for %s until %s: %s", f.Host, format(f.To), f.Kind)
			}
		}
		for _, r := range h.Revocations {
			if slices.Contains(c.Tokens, r.Token) {
				add(r.At, "%s is revoked (at once: %t)", name, r.Now)
			}
		}
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	var story strings.Builder
	fmt.Fprintf(&story, "%s: %s\n", v.Rule, v.Text)
	for _, l := range lines {
		fmt.Fprintf(&story, "%10s  %s\n", format(l.at), l.text)
	}
	return story.String()
}

func format(at Instant) string { return fmt.Sprintf("%.3f s", at.Seconds()) }

func describeGrant(c *Call) string {
	var all []string
	for _, token := range c.Tokens {
		all = append(all, fmt.Sprintf("number %d in slot %d", token.Number, token.Slot))
	}
	text := strings.Join(all, " and ")
	if c.Promised != 0 {
		text += ", promised until " + format(c.Promised)
	}
	return text
}

// String lists the locks, and the options that are set.
func (r Request) String() string {
	parts := []string{strings.Join(r.Locks, " and ")}
	if r.Wait != Forever {
		parts = append(parts, fmt.Sprint("wait ", r.Wait))
	}
	if r.Shared {
		parts = append(parts, "shared")
	}
	if r.Limit != 0 {
		parts = append(parts, fmt.Sprint("limit ", r.Limit))
	}
	if r.MaxHold != 0 {
		parts = append(parts, fmt.Sprint("maximum hold ", r.MaxHold))
	}
	if r.Key != "" {
		parts = append(parts, "key "+r.Key)
	}
	if r.RetryFailed {
		parts = append(parts, "retry if failed")
	}
	return strings.Join(parts, ", ")
}
