package remote

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/lazyregexp"
	"holdfast/internal/base/platform"
	"holdfast/internal/driver"
)

// Unreachable adds the servers, advice and an exit code to a connection error.
func Unreachable(servers string, err error) error {
	switch exit.Code(err) {
	case exit.Usage, exit.Conflict:
		return exit.Explain(err)
	}
	if errors.Is(err, holdfast.ErrInvalid) {
		return exit.WithCode(exit.Usage, exit.Explain(err))
	}
	text := joinLines(exit.Message(err))
	leaderless, refusals := driver.Details(err, driver.NoLeader), driver.Details(err, driver.HostNotAllowed)
	switch causes := tlsCauses(err); {
	case len(causes) > 0:
		text = fmt.Sprintf("%s (tried %s)", strings.Join(causes, "; "), servers)
	case len(leaderless) > 0:
		text = fmt.Sprintf("the lock service at %s answers, but has no leader: %s; a majority of its members must be running and connected; see 'holdfast cluster status'",
			servers, joinLines(leaderless[0]))
	case errors.Is(err, driver.OtherService):
		text = fmt.Sprintf("no server of the expected lock service is reachable at %s: %s", servers, text)
	case len(refusals) > 0:
		text = refusals[0]
	case strings.Contains(text, "403 Forbidden"):
		text = fmt.Sprintf("the server at %s, or a proxy in front of it, refused the request (403 Forbidden); add the host name that reaches the server to its --allowed-hosts, or check the proxy's access rules", servers)
	case slices.ContainsFunc(driver.Details(err, driver.NoLockService), hungUp().MatchString):
		text = fmt.Sprintf("no lock service reachable at %s: %s; check that the address in --server or %s is a client port (7433 by default), and not a peer port", servers, text, EnvServer)
	case errors.Is(err, platform.ErrConnRefused):
		text = fmt.Sprintf("no lock service reachable at %s: %s; start one with 'holdfast serve', or set its address with --server or %s", servers, text, EnvServer)
	default:
		text = fmt.Sprintf("no lock service reachable at %s: %s; check the servers, the network and the address in --server or %s", servers, text, EnvServer)
	}
	return exit.WithCode(exit.Unreachable, exit.Reword(err, text))
}

var (
	// hungUp matches the transport's words for a connection that the other side has closed.
	hungUp   = lazyregexp.New(`^(?:\w+: )?(?:unexpected EOF|read tcp|write tcp|http2:)`)
	hostPort = lazyregexp.New(`\S+:\d+`)
)

// tlsCauses returns the distinct TLS problems that the client has met at its servers.
func tlsCauses(err error) (causes []string) {
	for _, cause := range driver.Details(err, driver.TLSMismatch) {
		isSame := func(known string) bool {
			return hostPort().ReplaceAllString(known, "") == hostPort().ReplaceAllString(cause, "")
		}
		if !slices.ContainsFunc(causes, isSame) {
			causes = append(causes, cause)
		}
	}
	return causes
}

func joinLines(text string) string {
	return strings.NewReplacer(":\n\t", ": ", "\n\t", "; ", "\n", "; ").Replace(text)
}

// oneLine joins the lines of an error's text.
type oneLine struct{ error }

func (e oneLine) Error() string { return joinLines(e.error.Error()) }
func (e oneLine) Unwrap() error { return e.error }
