package idempotency

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"mime"
	"net/http"
	"strings"
)

// A fingerprint distinguishes a retry from another request with the same key.
type fingerprint struct {
	canonical string // leaves out a multipart boundary, which clients choose for each attempt
	exact     string // what releases before 0.6.0 have stored
}

func fingerprintOf(r *http.Request, body []byte) fingerprint {
	hash := func(format string, content any) string {
		return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, format, r.Method, r.URL.RequestURI(), content)))
	}
	exact := hash("%s %s\n%s", body)
	mediaType, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || !strings.HasPrefix(mediaType, "multipart/") || params["boundary"] == "" {
		return fingerprint{exact, exact}
	}
	// A delimiter begins a line. The same text elsewhere is content.
	parts := bytes.Split(append([]byte("\n"), body...), []byte("\n--"+params["boundary"]))
	return fingerprint{hash("%s %s multipart\n%q", parts), exact}
}

func (f fingerprint) matches(stored string) bool { return stored == f.canonical || stored == f.exact }
