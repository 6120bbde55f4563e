package v1rpc

import (
	"net/http"
	"slices"
	"strings"

	"holdfast/internal/server/auth"
	"holdfast/internal/server/service"
)

// proxyHeaderParts are parts of the lower-case header names that proxies add, as
// in X-Forwarded-For, X-Real-IP and CF-Connecting-IP.
var proxyHeaderParts = []string{
	"forwarded", "proxy", "real-ip", "client-ip", "clientip", "connecting-ip", "originating-ip", "remote-ip", "remote-addr",
	"x-original-", "x-envoy-", "x-varnish", "x-scheme", "cdn-loop", "cf-ray", "l5d-", "tailscale-",
}

// proxyEvidence describes what shows that r came through a proxy, or returns "".
// It only takes rights away, so a client gains nothing by forging it.
func proxyEvidence(a *auth.Authenticator, r *http.Request) string {
	for name := range r.Header {
		lower := strings.ReplaceAll(strings.ToLower(name), "_", "-")
		if lower == "via" || slices.ContainsFunc(proxyHeaderParts, func(part string) bool { return strings.Contains(lower, part) }) {
			return "header " + service.Clip(name)
		}
	}
	switch {
	case a.IsProxyHost(r.Host):
		return "Host " + service.Clip(r.Host)
	case !r.ProtoAtLeast(1, 1): // nginx's proxy_pass adds no header by default
		return r.Proto
	}
	return ""
}
