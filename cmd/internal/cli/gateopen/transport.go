package gateopen

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"holdfast/cmd/internal/cli/flags"
	"holdfast/gate/httpgate"
)

// A deniedError is a 401 or 403 from whatever authenticates the callers of a gate.
type deniedError struct{ host, status, advice string }

func (e deniedError) Error() string {
	return fmt.Sprintf("access to the gate was denied by %s (%s); %s", e.host, e.status, e.advice)
}

// A gateTransport sends secret headers to a gate's URL, and recognizes a denial. It adds them to each
// hop itself, because an http.Client would copy most headers to wherever a redirect leads.
type gateTransport struct {
	gate    *url.URL
	headers func() (http.Header, error)
}

func (t gateTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	header, err := t.headers()
	if err != nil {
		return nil, err
	}
	trusted := t.staysAtGate(req)
	if trusted {
		req = req.Clone(req.Context())
		maps.Copy(req.Header, header)
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil || resp.Header.Get(httpgate.RefusedHeader) != "" {
		return resp, err
	}
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		resp.Body.Close()
		denied := deniedError{host: req.URL.Host, status: fmt.Sprint(resp.StatusCode, " ", http.StatusText(resp.StatusCode))}
		switch {
		case !trusted:
			denied.advice = "a redirect led there and gets no credentials, so give the URL to which it leads"
		case header == nil:
			denied.advice = "send credentials with --" + headerFlag + " or " + flags.EnvArmHeader
		default:
			denied.advice = "check the credentials in --" + headerFlag + " or " + flags.EnvArmHeader
		}
		return nil, denied
	}
	if header != nil { // messages quote an error page, which may repeat the request's headers
		resp.Body.Close()
		resp.Body, resp.ContentLength = http.NoBody, 0
	}
	return resp, nil
}

// staysAtGate reports whether req, and each request that was redirected to it, has the gate's
// scheme, host and port.
func (t gateTransport) staysAtGate(req *http.Request) bool {
	if req.URL.Scheme != t.gate.Scheme || !strings.EqualFold(req.URL.Host, t.gate.Host) {
		return false
	}
	return req.Response == nil || t.staysAtGate(req.Response.Request)
}
