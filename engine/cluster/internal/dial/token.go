package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"connectrpc.com/connect"
)

// CheckToken refuses a token that is malformed, or would cross the network unencrypted.
func CheckToken(token string, secure bool, endpoints []string) error {
	switch {
	case token == "":
		return nil
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return errors.New("the bearer token contains whitespace, a control character or a non-ASCII character")
	case secure:
		return nil
	}
	for _, addr := range endpoints {
		if !IsLoopback(addr) {
			return fmt.Errorf("refusing to send the bearer token to %s in the clear: use TLS (--ca FILE, or Options.TLS), or connect over loopback", addr)
		}
	}
	return nil
}

// IsLoopback reports whether the endpoint addr is on this machine.
func IsLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().IsLoopback()
	}
	return host == "localhost"
}

// tokenInterceptors sends the token with each call to addr, unless others could read it.
func tokenInterceptors(addr string, creds Credentials) []connect.Interceptor {
	if creds.Token == "" || creds.TLS == nil && !IsLoopback(addr) {
		return nil
	}
	return []connect.Interceptor{bearer(creds.Token)}
}

// bearer is a token in the header of every call.
type bearer string

const authorization = "Authorization"

// WrapUnary implements [connect.Interceptor].
func (b bearer) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		req.Header().Set(authorization, "Bearer "+string(b))
		return next(ctx, req)
	}
}

// WrapStreamingClient implements [connect.Interceptor].
func (b bearer) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		c := next(ctx, spec)
		c.RequestHeader().Set(authorization, "Bearer "+string(b))
		return c
	}
}

// WrapStreamingHandler implements [connect.Interceptor]; there is no handler
// here.
func (b bearer) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}
