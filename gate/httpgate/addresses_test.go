package httpgate

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// A client followed a redirect to the upstream, and wrote past the gate.
func TestAddressesOfTheUpstreamAreRewritten(t *testing.T) {
	for _, c := range []struct {
		upstream, request, header, value, want string
		keepHost, oldProtocol                  bool
	}{
		{value: "http://shop:8080/a%2Fb/|?q=%zz#f", want: "http://gate/a%2Fb/|?q=%zz#f"},
		{value: "HTTP://SHOP:8080", want: "http://gate"},
		{value: "//shop:8080/a", want: "http://gate/a"},
		{value: "https://shop:8080/a", request: "X-Forwarded-Proto: https", want: "https://gate/a"},
		{value: "http://shop:8080?q", request: "X-Forwarded-Host: front", want: "/?q"},
		{value: "http://shop:8080//other/a", request: "X-Forwarded-Host: front", want: "/.//other/a"},
		{value: "http://shop:8080/a", request: "X-Forwarded-For: 192.0.2.1", want: "/a"},
		{value: "http://shop:8080/a", oldProtocol: true, want: "/a"},
		{header: "Link", value: "<http://shop:8080/a>", request: "Via: 1.1 front", want: "<http://gate/a>"},
		{value: "http://shop:80801/a"},
		{value: "http://shop:8080@other/a"},
		{value: "http://other/?next=http://shop:8080/"},
		{value: "/a/../b"},
		{value: "a/b"},
		{value: "?page=2"},
		{upstream: "http://shop", value: "http://shop:80/a", want: "http://gate/a"},
		{upstream: "http://shop", value: "https://shop/a"},
		{upstream: "http://shop", value: "https://shop/a", request: "X-Forwarded-Proto: https", want: "https://gate/a"},
		{upstream: "http://[::1]:81", value: "http://localhost:81/a", want: "http://gate/a"},
		{upstream: "http://shop/api/", value: "http://shop/api/a", want: "http://gate/a"},
		{upstream: "http://shop/api", value: "/api/a"},
		{upstream: "http://shop/api", value: "http://shop/apiary"},
		{upstream: "http://shop/api", value: "http://gate/api/a", keepHost: true},
		{header: "Content-Location", value: "http://shop:8080/a", want: "http://gate/a"},
		{header: "Refresh", value: "0; URL='http://shop:8080/a'", want: "0; URL='http://gate/a'"},
		{header: "Link", value: `<http://other/>; title="<//shop:8080>", <http://shop:8080/a,b>`, want: `<http://other/>; title="<//shop:8080>", <http://gate/a,b>`},
		{header: "X-Note", value: "http://shop:8080/a"},
	} {
		p, err := NewProxy(ProxyConfig{Upstream: cmp.Or(c.upstream, "http://shop:8080"), MaxRequest: time.Second, KeepHost: c.keepHost})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest(http.MethodPost, "http://gate/", nil)
		if c.oldProtocol {
			r.ProtoMinor = 0
		}
		if name, value, ok := strings.Cut(c.request, ": "); ok {
			r.Header.Set(name, value)
		}
		name := cmp.Or(c.header, "Location")
		response := http.Header{name: {c.value}}
		p.rewriteAddresses(r, response)
		if got := response.Get(name); got != cmp.Or(c.want, c.value) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// A router in front may remove the prefix that the proxy adds, so the API's paths are the public ones.
func TestRedirectsKeepAPublicPathPrefix(t *testing.T) {
	api := http.NewServeMux()
	api.HandleFunc("/api/invoices/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	upstream := httptest.NewServer(api)
	defer upstream.Close()
	p, err := NewProxy(ProxyConfig{Upstream: upstream.URL + "/api", MaxRequest: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	front := httptest.NewServer(http.StripPrefix("/api", p.Rest()))
	defer front.Close()
	resp, err := front.Client().Get(front.URL + "/api/invoices")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		t.Errorf("the redirect led to %s, which answered %s", resp.Request.URL, resp.Status)
	}
}
