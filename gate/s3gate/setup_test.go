package s3gate_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/gate/s3gate"
)

// withoutListRight responds with 403 for a missing key, as AWS does to a caller
// without s3:ListBucket.
func withoutListRight(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		head := httptest.NewRecorder()
		next.ServeHTTP(head, httptest.NewRequest(http.MethodHead, r.URL.Path, nil))
		if r.Method == http.MethodGet && head.Code == http.StatusNotFound {
			answer(http.StatusForbidden, "AccessDenied")(w, r, nil)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func TestDocumentedRightsSuffice(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		s := connect(t, serve(t, withoutListRight, f.before))
		a, b := open(t, s), open(t, s)
		f.set(1, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if err := put(t.Context(), a, 1, "first"); err != nil {
				t.Error(err)
			}
			next.ServeHTTP(w, r)
		})
		if err := b.Arm(t.Context(), token(2)); err != nil {
			t.Fatal(err)
		}
		if intent, _, err := s.Get(t.Context(), "summary.holdfast-intent-0"); string(intent) != token(2).String() {
			t.Errorf("after losing a race, Arm left the intent %q, %v", intent, err)
		}
		wantPayload(t, s, "first")
	})
}

// A 403 may also hide an object that exists.
func TestUnreadableObjectIsKept(t *testing.T) {
	t.Parallel()
	server := fake()
	s := ofMinio(t, listen(t, server))
	if err := put(t.Context(), open(t, s), 1, "kept"); err != nil {
		t.Fatal(err)
	}
	denied := ofMinio(t, listen(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == guarded {
			answer(http.StatusForbidden, "AccessDenied")(w, r, nil)
			return
		}
		server.ServeHTTP(w, r)
	})))
	_, err := s3gate.New(t.Context(), s3gate.Config{Store: denied, Key: "summary", Lock: "invoices", Bound: time.Hour})
	if err == nil || !strings.Contains(err.Error(), "AccessDenied") {
		t.Errorf("New got %v; want AccessDenied", err)
	}
	wantPayload(t, s, "kept")
}

func TestMetadataIsKept(t *testing.T) {
	t.Parallel()
	eachClient(t, func(t *testing.T, connect connector) {
		var f fault
		where := serve(t, f.before)
		client, _ := minioClient(t, where)
		_, err := client.PutObject(t.Context(), bucket, "summary", strings.NewReader("{}"), 2,
			minio.PutObjectOptions{ContentType: "application/json", ContentDisposition: "inline", UserMetadata: map[string]string{"owner": "billing"}})
		if err != nil {
			t.Fatal(err)
		}
		// This server merges old metadata into a put and S3 does not, so check the requests.
		f.set(3, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			for name, want := range map[string]string{"Content-Type": "application/json", "Content-Disposition": "inline", "X-Amz-Meta-Owner": "billing"} {
				if got := r.Header.Get(name); got != want {
					t.Errorf("a put has %s %q, want %q", name, got, want)
				}
			}
			next.ServeHTTP(w, r)
		})
		s := connect(t, where)
		g, err := s3gate.New(t.Context(), s3gate.Config{Store: s, Key: "summary", Lock: "invoices", Adopt: true, Bound: time.Minute})
		if err == nil {
			err = put(t.Context(), g, 1, "[]")
		}
		if err != nil {
			t.Fatal(err)
		}
		wantPayload(t, s, "[]")
	})
}
