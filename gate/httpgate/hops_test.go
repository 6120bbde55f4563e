package httpgate_test

import (
	"net/http"
	"testing"

	"holdfast/gate/door"
	"holdfast/gate/httpgate"
)

func TestProxySendsViaAndCountsForwards(t *testing.T) {
	t.Parallel()
	upstream := newUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Got", r.Header.Get("Via")+"|"+r.Header.Get("Max-Forwards"))
	})
	for _, guardReads := range []bool{false, true} {
		s := newProxy(t, newDoor(t, door.Config{}), httpgate.ProxyConfig{Upstream: upstream, Reads: guardReads}, false)
		for _, c := range []struct {
			method, header string
			status         int
			want           string // at the upstream; empty if it must not arrive
		}{
			{"POST", "Via: 1.0 a\r\nVia: 2 b", 200, "1.0 a, 2 b, 1.1 holdfast|"},
			{"GET", "Max-Forwards: 0", 200, "1.1 holdfast|0"},
			{"OPTIONS", "Max-Forwards: 0", 200, ""},
			{"TRACE", "Max-Forwards: 0", 501, ""},
			{"OPTIONS", "Max-Forwards: 1", 200, "1.1 holdfast|0"},
			{"TRACE", "Max-Forwards: 99999999999999999999", 200, "1.1 holdfast|2147483646"},
			{"OPTIONS", "Max-Forwards: -1", 200, "1.1 holdfast|-1"},
		} {
			if got := wantResponse(t, sendHead(t, s, c.method+" /", c.header), c.status).Header.Get("X-Got"); got != c.want {
				t.Errorf("%s with %q: the upstream received %q, want %q", c.method, c.header, got, c.want)
			}
		}
	}
}
