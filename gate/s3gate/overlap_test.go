package s3gate_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/miniostore"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// checksEarly is a server that checks If-Match before it reads the body, and not again.
func checksEarly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if match := r.Header.Get("If-Match"); match != "" {
			head := httptest.NewRecorder()
			next.ServeHTTP(head, httptest.NewRequest(http.MethodHead, r.URL.Path, nil))
			if head.Header().Get("ETag") != match {
				answer(http.StatusPreconditionFailed, "PreconditionFailed")(w, r, nil)
				return
			}
			r.Header.Del("If-Match")
		}
		next.ServeHTTP(w, r)
	})
}

// distant is a transport on which each new connection takes longer than the last, so that
// concurrent puts follow each other.
func distant() *http.Transport {
	var dials atomic.Int64
	return &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		<-time.After(time.Duration(dials.Add(1)) * 50 * time.Millisecond)
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
}

// ownPuts is a custom Store that sends its bodies from memory.
type ownPuts struct {
	s3gate.Store
	where  string
	client *http.Client
}

func (s ownPuts) Put(ctx context.Context, key string, body []byte, etag string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, s.where+"/"+key, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if etag == "" {
		r.Header.Set("If-None-Match", "*")
	} else {
		r.Header.Set("If-Match", `"`+etag+`"`)
	}
	response, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return &s3gate.AnswerError{Status: response.StatusCode, Err: errors.New(string(text))}
	}
	return err
}

// The probe's puts did not overlap on a slow link, so it accepted a store on which a stalled
// upload overwrites its successor's.
func TestStoreThatChecksEarlyIsRefused(t *testing.T) {
	t.Parallel()
	overMinio := func(t *testing.T, where string) s3gate.Store {
		host := strings.TrimSuffix(strings.TrimPrefix(where, "http://"), "/"+bucket)
		client, err := minio.New(host, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Region: region, Transport: distant()})
		if err != nil {
			t.Fatal(err)
		}
		return miniostore.New(client, bucket)
	}
	for name, connect := range map[string]func(*testing.T, string) s3gate.Store{
		"minio-go": overMinio,
		"aws-sdk-go-v2": func(t *testing.T, where string) s3gate.Store {
			return ofAWSWith(t, where, func(o *s3.Options) { o.HTTPClient = &http.Client{Transport: distant()} })
		},
		"a wrapper": func(t *testing.T, where string) s3gate.Store { return struct{ s3gate.Store }{overMinio(t, where)} },
		"own puts": func(t *testing.T, where string) s3gate.Store {
			return ownPuts{ofMinio(t, where), where, &http.Client{Transport: distant()}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := s3gate.New(t.Context(), s3gate.Config{Store: connect(t, serve(t, checksEarly)), Key: "summary", Lock: "invoices", Bound: time.Minute})
			if !errors.Is(err, s3gate.ErrCannotFence) || !strings.Contains(err.Error(), "not atomic") {
				t.Errorf("got %v", err)
			}
			open(t, connect(t, serve(t)))
		})
	}
}
