//go:build integration && linux

package conformance

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"
)

// wait reports whether done is closed before the client disconnects.
func (c *call) wait(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-c.ctx.Done():
		return false
	}
}

// delay reports whether d passes before the client disconnects.
func (c *call) delay(d time.Duration) bool {
	ctx, cancel := context.WithTimeout(c.ctx, d)
	defer cancel()
	<-ctx.Done()
	return c.ctx.Err() == nil
}

// swallow is the rule of a network that loses a request silently, and with it the rest of
// its connection.
func swallow(c *call, _ int) *response {
	if c.relay != nil {
		c.relay.silent.Store(true)
	}
	c.wait(nil)
	return nil
}

// A barrier holds calls until it is opened.
type barrier struct {
	reached, opened chan struct{}
	reach, open     func()
}

func newBarrier() *barrier {
	b := &barrier{reached: make(chan struct{}), opened: make(chan struct{})}
	b.reach, b.open = sync.OnceFunc(func() { close(b.reached) }), sync.OnceFunc(func() { close(b.opened) })
	return b
}

// holdRequest is a rule that forwards calls only when the barrier is open.
func (b *barrier) holdRequest(c *call, _ int) *response {
	b.reach()
	if !c.wait(b.opened) {
		return nil
	}
	return c.forward()
}

// holdResponse is a rule that delivers successful responses only when the barrier is open.
func (b *barrier) holdResponse(c *call, _ int) *response {
	res := c.forward()
	if res.ok() {
		b.reach()
		c.wait(b.opened)
	}
	return res
}

// refusal is a server's error response.
func refusal(status int, code, kind, outcome string) *response {
	return &response{
		status: status,
		header: http.Header{"Content-Type": {"application/json"}, "Holdfast-Error-Kind": {kind}, "Holdfast-Error-Outcome": {outcome}},
		body: fmt.Appendf(nil, `{"code":%q,"message":"injected","details":[{"type":"holdfast.v1.ErrorInfo","debug":{"kind":%q,"outcome":%q}}]}`,
			code, kind, outcome),
	}
}

// gatewayError is the error page of a load balancer.
func gatewayError(status int) *response {
	return &response{status, http.Header{"Content-Type": {"text/html"}}, []byte("<html>" + http.StatusText(status) + "</html>")}
}

var unavailable = refusal(http.StatusServiceUnavailable, "unavailable", "unavailable", "no")

// transientFailures are the results after which a client must send the same request again.
var transientFailures = []*response{
	nil,
	unavailable,
	refusal(http.StatusTooManyRequests, "resource_exhausted", "overloaded", "no"),
	refusal(http.StatusInternalServerError, "internal", "internal", "unknown"),
	gatewayError(http.StatusBadGateway),
	gatewayError(http.StatusServiceUnavailable),
	gatewayError(http.StatusGatewayTimeout),
}
