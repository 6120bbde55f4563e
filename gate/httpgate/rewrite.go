package httpgate

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// rawPath returns the path as the client wrote it. URL.EscapedPath would decode
// %2F and other escapes in a path that also has a character such as |.
func rawPath(u *url.URL) string {
	if path, err := url.PathUnescape(u.RawPath); err == nil && path == u.Path {
		return u.RawPath
	}
	return u.EscapedPath()
}

// upstreamURL returns the URL to which a request for in is sent.
func (p *Proxy) upstreamURL(in *url.URL) (*url.URL, error) {
	path := rawPath(in)
	if in.Opaque != "" || strings.ContainsAny(path, " #") || strings.Contains(in.RawQuery, " ") {
		return nil, errors.New("invalid request target: start it with /, and percent-encode spaces and #")
	}
	if path != "*" {
		path = strings.TrimSuffix(p.target.EscapedPath(), "/") + path
	}
	out := &url.URL{Scheme: p.target.Scheme, Host: p.target.Host, Opaque: path, RawQuery: in.RawQuery, ForceQuery: in.ForceQuery}
	if strings.HasPrefix(path, "//") { // in Opaque, this would start a host name
		out.Opaque, out.RawPath = "", path
		out.Path, _ = url.PathUnescape(path) // both parts were parsed before
		if out.EscapedPath() != path {
			return nil, errors.New("a path that starts with // must be fully percent-encoded")
		}
	}
	return out, nil
}

// checkConnection rejects a request whose Connection header obliges a proxy to
// drop another header, since that could remove a condition from a write.
func checkConnection(h http.Header) error {
	for name := range strings.SplitSeq(strings.Join(h["Connection"], ","), ",") {
		switch name = http.CanonicalHeaderKey(strings.TrimSpace(name)); name {
		case "Keep-Alive", "Te", "Http2-Settings", "Proxy-Connection":
		default:
			if h[name] != nil {
				return fmt.Errorf("header %s would be dropped: remove it from Connection", name)
			}
		}
	}
	return nil
}

// rewrite undoes what ReverseProxy and net/http change in a forwarded request.
func (p *Proxy) rewrite(r *httputil.ProxyRequest) {
	in, out := r.In, r.Out
	out.URL = in.URL
	if !p.host {
		out.Host = ""
	}
	out.Trailer = in.Trailer // not a copy: it is filled at the end of the body
	if len(in.Trailer) > 0 { // HTTP/2 allows trailers with a length
		out.ContentLength, out.TransferEncoding, out.Body = -1, []string{"chunked"}, in.Body
	}
	out.Header.Del("Expect") // this server has answered it

	addVia(in, out)
	if n, limited := forwardsLeft(in); limited {
		out.Header.Set("Max-Forwards", strconv.FormatUint(n-1, 10))
	}
	out.Header["X-Forwarded-For"] = in.Header["X-Forwarded-For"]
	r.SetXForwarded()
	for _, name := range []string{"Forwarded", "X-Forwarded-Host", "X-Forwarded-Proto", "Proxy-Authorization"} {
		if values := in.Header[name]; values != nil {
			out.Header[name] = values
		}
	}

	// net/http omits these values unless the name is in non-canonical form.
	if agents := in.Header["User-Agent"]; len(agents) > 1 || slices.Contains(agents, "") {
		out.Header.Del("User-Agent")
		maps.Copy(out.Header, http.Header{"user-agent": agents})
	}
	addsLength := in.Method == http.MethodPost || in.Method == http.MethodPut || in.Method == http.MethodPatch
	if out.ContentLength == 0 && in.Header["Content-Length"] != nil && !addsLength {
		maps.Copy(out.Header, http.Header{"content-length": {"0"}})
	}
}
