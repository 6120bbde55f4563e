package daemon

import (
	"net/url"
	"strings"
	"unicode"

	"holdfast/cmd/internal/cli/exit"
)

// ParseAllowedHosts returns the host names in a list of names, addresses or URLs.
func ParseAllowedHosts(list string) ([]string, error) {
	var hosts []string
	for entry := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }) {
		text := entry
		if !strings.Contains(text, "://") {
			text = "//" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || u.Host[0] == '.' || len(u.Path) > 1 || strings.ContainsFunc(u.Host, func(r rune) bool { return r == '*' || r > unicode.MaxASCII }) {
			return nil, exit.Usagef("--allowed-hosts: invalid entry %.80q: want an ASCII host name such as locks.example.com, without wildcards or a path", entry)
		}
		hosts = append(hosts, u.Hostname())
	}
	return hosts, nil
}
