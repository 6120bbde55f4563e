package policyfile

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/base/input"
	"holdfast/internal/state/policy"
)

// Format returns a file from which [Parse] makes the same policy.
func Format(p *policy.Policy) (string, error) {
	f := file{formatSetting(p.Document.RenewalGrace), formatSetting(p.Document.LoginTTL), map[string][]rule{}, map[string]identity{}}
	for name, rules := range p.Document.Roles {
		f.Roles[name] = make([]rule, len(rules))
		for i, r := range rules {
			f.Roles[name][i] = rule{r.Allow, r.Locks, r.Keys}
		}
	}
	for name, spec := range p.Document.Identities {
		i := identity{Roles: spec.Roles, Certificates: spec.Certificates, Tokens: spec.Tokens, Password: spec.Password, FormerNames: spec.FormerNames, Quotas: map[string]quotaText{}}
		if spec.SecondPassword != "" {
			i.Password, i.Passwords = "", spec.Passwords()
		}
		for quota, limit := range spec.Quotas {
			q, _ := policy.ParseQuota(quota)
			i.Quotas[quota] = quotaText(formatLimit(q, limit))
		}
		f.Identities[name] = i
	}
	return encode(f)
}

func encode(f file) (string, error) {
	text, err := yaml.Dump(f, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
	return string(text), err
}

func formatSetting(d *time.Duration) quotaText {
	if d == nil {
		return ""
	}
	return quotaText(FormatDuration(*d))
}

func formatLimit(q policy.Quota, limit int64) string {
	switch {
	case q.IsDuration():
		return FormatDuration(time.Duration(limit))
	case q == policy.StoredBytes:
		return FormatSize(limit)
	}
	return strconv.FormatInt(limit, 10)
}

// FormatDuration writes a duration exactly, as people do: 7d, 36h, 1h30m.
func FormatDuration(d time.Duration) string {
	if d > input.Day && d%input.Day == 0 {
		return fmt.Sprintf("%dd", d/input.Day)
	}
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

// FormatSize writes a number of bytes exactly, in the largest unit that divides it.
func FormatSize(bytes int64) string {
	for _, unit := range []struct {
		name  string
		bytes int64
	}{{"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"kB", 1e3}} {
		if bytes > 0 && bytes%unit.bytes == 0 {
			return fmt.Sprint(bytes/unit.bytes, unit.name)
		}
	}
	return strconv.FormatInt(bytes, 10)
}
