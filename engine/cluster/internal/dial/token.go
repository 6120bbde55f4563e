package dial

import (
	"errors"
	"fmt"
	"net"
	"net/http"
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
	value := "Bearer " + creds.Token
	return []connect.Interceptor{setHeader(func(h http.Header) { h.Set("Authorization", value) })}
}
