package idempotency_test

import (
	"bytes"
	"database/sql"
	"errors"
	"mime/multipart"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"

	"holdfast/idempotency"
)

// Every status was stored, so a request that met a rate limit could never succeed.
func TestUnprocessedRequestRunsAgain(t *testing.T) {
	databases(t, func(t *testing.T, open func() *sql.DB) {
		var status atomic.Int32
		url := serve(t, open(), idempotency.Options{}, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(int(status.Swap(http.StatusOK)))
		})
		for first, second := range map[int]int{401: 200, 425: 200, 429: 200, 402: 402, 408: 408, 500: 500, 503: 503} {
			status.Store(int32(first))
			for _, want := range []int{first, second} {
				if got := post(t, url, "", strconv.Itoa(first)); got.status != want {
					t.Errorf("after %d: got %d, want %d", first, got.status, want)
				}
			}
		}
	})
}

// The random boundary was hashed, so an identical form counted as another request.
func TestMultipartRetry(t *testing.T) {
	databases(t, func(t *testing.T, open func() *sql.DB) {
		var runs atomic.Int32
		url := serve(t, open(), idempotency.Options{}, func(http.ResponseWriter, *http.Request) { runs.Add(1) })
		submit := func(key, name, value string, want int) {
			t.Helper()
			var body bytes.Buffer
			form := multipart.NewWriter(&body)
			if err := errors.Join(form.WriteField(name, value), form.Close()); err != nil {
				t.Fatal(err)
			}
			if key == "old" {
				post(t, url, body.String(), key) // stores the hash of the exact bytes, as earlier releases did
			}
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, &body)
			if err != nil {
				t.Fatal(err)
			}
			r.Header = http.Header{idempotency.Header: {key}, "Content-Type": {form.FormDataContentType()}}
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if response.StatusCode != want {
				t.Errorf("key %s, %s=%s: got %d, want %d", key, name, value, response.StatusCode, want)
			}
		}
		submit("k", "amount", "30", http.StatusOK)
		submit("k", "amount", "30", http.StatusOK)
		submit("k", "amount", "31", http.StatusUnprocessableEntity)
		submit("k", "refund", "30", http.StatusUnprocessableEntity)
		submit("old", "amount", "30", http.StatusOK)
		if runs.Load() != 2 {
			t.Errorf("%d runs for two keys", runs.Load())
		}
	})
}
