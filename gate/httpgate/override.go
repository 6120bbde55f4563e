package httpgate

import (
	"bytes"
	"encoding/json"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"strings"
)

// maxInspected is how much of an exempt request's body is searched for a method override.
const maxInspected = 1 << 20

// hasOverrideHeader reports whether h asks the upstream to use another method than the request's.
func hasOverrideHeader(h http.Header) bool {
	for name := range h {
		// CGI and its successors do not tell a hyphen from an underscore.
		switch http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-")) {
		case "X-Http-Method-Override", "X-Http-Method", "X-Method-Override":
			return true
		}
	}
	return false
}

// isOverrideField reports whether a framework may read a field as _method. PHP turns a dot
// into an underscore, and brackets make a list.
func isOverrideField(name string) bool {
	name, _, _ = strings.Cut(strings.Trim(name, " []"), "[")
	return strings.EqualFold(name, "_method") || strings.EqualFold(name, ".method")
}

// hasOverrideParameter searches a query or an encoded form. url.ParseQuery would skip pairs
// that other parsers accept.
func hasOverrideParameter(query string) bool {
	for pair := range strings.FieldsFuncSeq(query, func(c rune) bool { return c == '&' || c == ';' }) {
		escaped, _, _ := strings.Cut(pair, "=")
		if name, err := url.QueryUnescape(escaped); err == nil && isOverrideField(name) {
			return true
		}
	}
	return false
}

// inspectBody reports whether r's body has a _method field, or has fields that cannot be
// searched. It returns a request whose body is whole again.
func inspectBody(r *http.Request) (_ *http.Request, mayOverride bool) {
	search := overrideSearch(strings.Join(r.Header["Content-Type"], ","))
	if search == nil || r.Body == nil || r.ContentLength == 0 {
		return r, false
	}
	if r.Header.Get("Content-Encoding") != "" {
		return r, true
	}
	start, err := io.ReadAll(io.LimitReader(r.Body, maxInspected+1))
	whole := *r
	whole.Body = io.NopCloser(io.MultiReader(bytes.NewReader(start), r.Body))
	return &whole, err != nil || len(start) > maxInspected || search(start)
}

// overrideSearch returns the search for a body of this type, or nil if it has no fields.
func overrideSearch(contentType string) func(body []byte) bool {
	switch lower := strings.ToLower(contentType); {
	case strings.Contains(lower, "multipart/"):
		return func(body []byte) bool { return hasOverridePart(contentType, body) }
	case lower == "" || strings.Contains(lower, "x-www-form-urlencoded"):
		return func(body []byte) bool { return hasOverrideParameter(string(body)) || hasOverrideMember(body) }
	case strings.Contains(lower, "json"):
		return hasOverrideMember
	}
	return nil
}

func hasOverridePart(contentType string, body []byte) bool {
	_, parameters, _ := mime.ParseMediaType(contentType) // without a boundary, the reader fails
	parts := multipart.NewReader(bytes.NewReader(body), parameters["boundary"])
	for {
		part, err := parts.NextRawPart()
		if err != nil {
			return err != io.EOF
		}
		if name := part.FormName(); name == "" || isOverrideField(name) {
			return true
		}
	}
}

func hasOverrideMember(body []byte) bool {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(body, &members) // only an object has members
	_, found := members["_method"]
	return found
}
