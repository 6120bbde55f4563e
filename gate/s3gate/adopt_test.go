package s3gate_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"holdfast/gate/s3gate"
	"holdfast/internal/testkit/testutil"
)

// settings adds what gofakes3 lacks: the tags, ACL and encryption of objects.
type settings struct {
	tags, grants, key string // of the guarded object, in place of the bucket's defaults
	status            int    // if not zero, the answer to requests for tags and ACLs
}

func (s settings) before(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var own settings
		if r.URL.Path == guarded {
			own = s
		}
		query := r.URL.Query()
		switch {
		case s.status != 0 && (query.Has("tagging") || query.Has("acl")):
			answer(s.status, strings.ReplaceAll(http.StatusText(s.status), " ", ""))(w, r, nil)
		case query.Has("tagging"):
			_, _ = io.WriteString(w, "<Tagging><TagSet>"+own.tags+"</TagSet></Tagging>")
		case query.Has("acl"):
			_, _ = io.WriteString(w, "<AccessControlPolicy><Owner><ID>shop</ID></Owner><AccessControlList>"+own.grants+
				"<Grant><Grantee><ID>shop</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>")
		default:
			w.Header().Set("X-Amz-Server-Side-Encryption", "aws:kms")
			w.Header().Set("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", "key"+own.key)
			next.ServeHTTP(w, r)
		}
	})
}

// Adopting dropped the object's tags, ACL and own encryption key.
func TestAdoptRefusesToLoseSettings(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		for name, c := range map[string]struct {
			settings settings
			custom   bool
			says     string // empty if the object is adopted
		}{
			"defaults":     {},
			"unsupported":  {settings: settings{status: http.StatusNotImplemented}},
			"no rights":    {settings: settings{status: http.StatusForbidden}, says: "s3:GetObjectTagging"},
			"tags":         {settings: settings{tags: "<Tag><Key>keep</Key><Value>long</Value></Tag>"}, says: "lose its tags (keep=long)"},
			"ACL":          {settings: settings{grants: "<Grant><Grantee><URI>AllUsers</URI></Grantee><Permission>READ</Permission></Grant>"}, says: "READ for AllUsers"},
			"key":          {settings: settings{key: "-of-payroll"}, says: "lose its encryption (aws:kms key-of-payroll)"},
			"custom Store": {custom: true, says: "gate init --adopt"},
		} {
			s := connect(t, serve(t, c.settings.before))
			if c.custom {
				s = struct{ s3gate.Store }{s}
			}
			testutil.Check(t, s.Put(t.Context(), "summary", []byte("plain"), ""))
			_, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices", Adopt: true, QuickProbe: true, Bound: time.Minute})
			if c.says == "" {
				testutil.Check(t, err)
				wantPayload(t, s, "plain")
				continue
			}
			if err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: got %v, want %q", name, err, c.says)
			}
			if body, _, err := s.Get(t.Context(), "summary"); string(body) != "plain" {
				t.Errorf("%s: the object is %q, %v", name, body, err)
			}
		}
	})
}
