package cluster

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"strings"

	"connectrpc.com/connect"
)

// token returns the current bearer token, or "".
func (o *Options) token() string {
	token := cmp.Or(o.OperatorToken, o.AuthToken)
	if o.OperatorToken == "" && o.AuthTokenNow != nil {
		token = o.AuthTokenNow()
	}
	return cmp.Or(strings.TrimSpace(token), token) // checkToken refuses a blank one
}

// checkToken refuses a token that would cross the network unencrypted.
func checkToken(o *Options, endpoints []string) error {
	switch token := o.token(); {
	case token == "":
		return nil
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return invalid("", "the bearer token contains whitespace, a control character or a non-ASCII character")
	case o.TLS != nil || o.TLSNow != nil:
		return nil
	}
	for _, addr := range endpoints {
		if !onThisMachine(addr) {
			return invalid("", "refusing to send the bearer token to %s in the clear: use TLS (--ca FILE, or Options.TLS), or connect over loopback", addr)
		}
	}
	return nil
}

func onThisMachine(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().IsLoopback()
	}
	return host == "localhost"
}

// presenting is what shows an operator's token on a connection; nothing if there
// is none, or if others could read it.
func presenting(addr string, secure bool, token string) []connect.Interceptor {
	if token == "" || !secure && !onThisMachine(addr) {
		return nil
	}
	return []connect.Interceptor{bearer(token)}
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
