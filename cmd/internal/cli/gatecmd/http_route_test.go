package gatecmd

import (
	"errors"
	"net"
	"regexp"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/proxytest"
)

func TestRoutedProxyIsTransparent(t *testing.T) {
	token := fence.Token{Domain: fence.Domain{1}, Lock: "shop", Mode: fence.Exclusive, Number: 1}
	for name, c := range map[string]struct {
		routes    []string
		mayRefuse func(string) bool
	}{
		"lock":   {[]string{"/=shop"}, nil},
		"routes": {[]string{"/invoices=shop", "/prices=shop", "/=shop"}, regexp.MustCompile(`//|/\.|%2F|%25|\\`).MatchString},
	} {
		t.Run(name, func(t *testing.T) {
			proxytest.Run(t, proxytest.Config{Token: token.String(), MayRefuse: c.mayRefuse, Start: func(upstream string) string {
				routes, routeErr := parseRoutes("", c.routes)
				proxy, proxyErr := httpgate.NewProxy(httpgate.ProxyConfig{Upstream: upstream, MaxRequest: time.Minute, KeepHost: true})
				l, err := net.Listen("tcp", "127.0.0.1:0")
				if err = errors.Join(err, routeErr, proxyErr); err == nil {
					_, err = routes.open(t.Context(), door.Config{Marks: door.MemoryMarks(), ArmOnWrite: true}, proxy)
				}
				if err != nil {
					t.Fatal(err)
				}
				g := gateServers{log: gateopen.DiscardLogger()}
				g.add(l, routes)
				t.Cleanup(func() { g.servers[0].Close() })
				return l.Addr().String()
			}})
		})
	}
}
