package console

import (
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// Under a proxy's path prefix, absolute addresses left the page empty.
func TestAddressesAreRelative(t *testing.T) {
	names, err := fs.Glob(files, "page/*")
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	absolute := regexp.MustCompile("[\"'`(]/(console|holdfast\\.v1)")
	for _, name := range names {
		if data, _ := files.ReadFile(name); absolute.Match(data) {
			t.Errorf("%s has the absolute address %s", name, absolute.Find(data))
		}
	}

	mux := http.NewServeMux()
	Register(mux)
	proxy := httptest.NewServer(http.StripPrefix("/prefix", mux))
	defer proxy.Close()
	res, err := proxy.Client().Get(proxy.URL + "/prefix/console/")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if page, _ := io.ReadAll(res.Body); res.Request.URL.Path != "/prefix/console" || !strings.Contains(string(page), "Holdfast console") {
		t.Errorf("the redirect led to %s: %s", res.Request.URL, res.Status)
	}
}
