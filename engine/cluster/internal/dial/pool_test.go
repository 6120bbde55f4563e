package dial

import (
	"errors"
	"net"
	"testing"

	"holdfast/engine/cluster/internal/fakeserver"
)

// Behind a balancer, two attempts at one address can reach different members. A starting
// member's refusal leaves its connection open, and that ended the other attempt's handshake.
func TestOnlySuccessEndsOtherAttempts(t *testing.T) {
	t.Parallel()
	for _, result := range []error{nil, errors.New("not ready")} {
		f := fakeserver.Start(t)
		c, err := Connect(t.Context(), f.Addr, new(net.Dialer).DialContext, Credentials{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		canceled := false
		ended, other := &attempt{link: c.link, err: result}, &attempt{cancel: func() { canceled = true }}
		s := &slot{pending: []*attempt{ended, other}}
		New(t.Context(), Config{Endpoints: []string{f.Addr}}).pool.settle(t.Context(), s, ended)
		if canceled != (result == nil) || s.link != c.link {
			t.Errorf("after the result %v: canceled %v, connection kept %v", result, canceled, s.link == c.link)
		}
	}
}
