package v1rpc

import (
	"cmp"
	"encoding/hex"
	"net"
	"net/http"
	"net/url"
	"strings"

	"holdfast/internal/server/auth"
)

const (
	// forwardedHeader marks a call that must not be forwarded again.
	forwardedHeader = "Holdfast-Relayed"
	// callerHeader carries the identity of a forwarded call, as a URL query. It is
	// read on peer connections only.
	callerHeader = "Holdfast-Caller"
	// maxNameBytes keeps the escaped certificate names below the limit on headers.
	maxNameBytes = 6 << 10
)

// Identify returns the sender of a request to the port for clients.
func Identify(a *auth.Authenticator, r *http.Request) auth.Caller {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		token = ""
	}
	c := a.Identify(r.RemoteAddr, strings.TrimSpace(token), r.TLS)
	c.Local, _ = r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	c.Connection = auth.ConnectionOf(r.Context())
	return c
}

func (a *API) clientCaller(r *http.Request) auth.Caller { return IdentifyWithRoute(a.Auth, r) }

// IdentifyWithRoute is [Identify] that also notes whether the request has passed a member or a proxy.
func IdentifyWithRoute(a *auth.Authenticator, r *http.Request) auth.Caller {
	c := Identify(a, r)
	c.Forwarded = r.Header.Get(forwardedHeader) != "" // this only takes rights away
	c.Proxy = proxyEvidence(a, r)
	return c
}

func peerCaller(r *http.Request) auth.Caller {
	v, _ := url.ParseQuery(r.Header.Get(callerHeader)) // malformed parts are left out
	c := auth.Caller{Addr: cmp.Or(v.Get("addr"), r.RemoteAddr), CertNames: v["cert"], TokenName: v.Get("token"), NoCertificate: v.Has("nocert"), Forwarded: true}
	c.ForwardedStranger = v.Has("stranger")
	sum, _ := hex.DecodeString(v.Get("sum"))
	copy(c.TokenSum[:], sum)
	return c
}

func callerHeaders(c auth.Caller) http.Header {
	v, size := url.Values{"addr": {c.Addr}, "token": {c.TokenName}}, 0
	if c.HasToken() {
		v.Set("sum", hex.EncodeToString(c.TokenSum[:]))
	}
	if c.NoCertificate {
		v.Set("nocert", "")
	}
	if c.IsStranger() {
		v.Set("stranger", "")
	}
	for _, name := range c.CertNames {
		if size += len("&cert=") + len(name); size <= maxNameBytes {
			v.Add("cert", name)
		}
	}
	return http.Header{forwardedHeader: {"follower"}, callerHeader: {v.Encode()}}
}
