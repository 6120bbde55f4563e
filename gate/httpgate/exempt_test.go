package httpgate_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/testutil"
)

func TestExemptions(t *testing.T) {
	upstream := newUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write(body)
	})
	p := testutil.Must(httpgate.NewProxy(httpgate.ProxyConfig{Upstream: upstream, MaxRequest: time.Minute, Logger: quiet}))(t)
	for _, rule := range []string{"", "POST", "/login", "post /login", "POST login", "POST /a?b", "POST /a/*", "POST /a b", "POST /grün", "POST /%zz"} {
		if _, err := p.WithExemptions(rule); !errors.Is(err, fence.ErrMalformed) {
			t.Errorf("the rule %q got %v", rule, err)
		}
	}
	s := httptest.NewServer(testutil.Must(p.WithExemptions("PROPFIND", "POST /login"))(t).Guard(newDoor(t, door.Config{})))
	defer s.Close()
	const form, json, parts = "Content-Type: application/x-www-form-urlencoded", "Content-Type: application/json", "Content-Type: multipart/form-data; boundary=b"
	part := func(name string) string {
		return "--b\r\nContent-Disposition: form-data; name=" + name + "\r\n\r\nPUT\r\n--b--\r\n"
	}
	for _, c := range []struct {
		request, header, body string
		exempt                bool
	}{
		{"PROPFIND /any/path", "Content-Type: text/xml", "<propfind/>", true},
		{"POST /login?next=/", form, "login_method=_method", true},
		{"POST /login", json, `{"user": "_method"}`, true},
		{"POST /login", parts, part("user"), true},
		{"PUT /login", "", "", false},
		{"POST /login/", "", "", false},
		{"POST /%6Cogin", "", "", false},
		{"POST /login/../invoices", "", "", false},
		{"PROPFIND /a", "X-HTTP-Method-Override: PUT", "", false},
		{"POST /login", "X_HTTP_METHOD_OVERRIDE: PUT", "", false},
		{"POST /login?a=b;%5Fmethod=PUT", "", "", false},
		{"POST /login", form, "a=b&_method=PUT", false},
		{"POST /login", json, `{"\u005fmethod": "PUT"}`, false},
		{"POST /login", parts, part("_method"), false},
		{"POST /login", form, strings.Repeat("a", 1<<20) + "&_method=PUT", false},
	} {
		for _, header := range []http.Header{{}, tokens(token(1).String())} {
			method, target, _ := strings.Cut(c.request, " ")
			req := testutil.Must(http.NewRequestWithContext(t.Context(), method, s.URL+target, strings.NewReader(c.body)))(t)
			passes := c.exempt || len(header) > 0
			req.Header = header
			if name, value, ok := strings.Cut(c.header, ": "); ok {
				req.Header.Set(name, value)
			}
			resp := testutil.Must(s.Client().Do(req))(t)
			body := testutil.Must(io.ReadAll(resp.Body))(t)
			resp.Body.Close()
			if passes && string(body) != c.body || !passes && resp.StatusCode != http.StatusPreconditionRequired {
				t.Errorf("%s %v %.40q: got %s %.40q", c.request, header, c.body, resp.Status, body)
			}
		}
	}
}
