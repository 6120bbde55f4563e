// Package secretparam finds the secrets among an address's parameters. It imports little, because a
// command's guardian needs it, and starts before most packages are initialized.
package secretparam

import (
	"slices"
	"strings"
)

var (
	// secretEndings end the names of the parameters that hold a secret in some driver's addresses.
	secretEndings = []string{
		"password", "passwd", "pass", "pwd", "passphrase", "secret", "token", "key", "auth",
		"credential", "credentials", "signature",
	}
	// publicEndings are the exceptions: the path of a file, and the name of a method.
	publicEndings = []string{"sslkey", "ssl-key", "ssl_key", "require_auth", "requireauth"}
)

// Index returns where the value of the first parameter such as password= or
// oauth_client_secret= begins, or -1. It does not parse text, which may be malformed.
func Index(text string) int {
	end := 0
	for part := range strings.SplitAfterSeq(text, "=") {
		end += len(part)
		name, hasValue := strings.CutSuffix(part, "=")
		name = strings.ToLower(strings.TrimRight(name, " \t0123456789")) // MySQL has password1 to password3
		endsWith := func(ending string) bool { return strings.HasSuffix(name, ending) }
		if hasValue && slices.ContainsFunc(secretEndings, endsWith) && !slices.ContainsFunc(publicEndings, endsWith) {
			return end
		}
	}
	return -1
}
