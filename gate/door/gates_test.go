//go:build integration

package door_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"holdfast/gate/connectgate"
	"holdfast/gate/door"
	"holdfast/gate/grpcgate"
	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/pgtest"
)

// When the marks are lost, every gate ends what is inside: another process may let
// a newer holder in MaxRequest later.
func TestGatesEndWhatIsInside(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	d := newDoor(t, door.Config{Marks: mustPostgres(t, dsn), MaxRequest: time.Hour, Bound: time.Minute})
	mustEnter(t, d, 5).Leave()
	inside, ended := make(chan string), make(chan error)
	handle := func(ctx context.Context, name string) error {
		inside <- name
		<-ctx.Done()
		err := context.Cause(ctx)
		if !errors.Is(err, door.ErrLost) && !errors.Is(err, door.ErrOvertaken) {
			err = fmt.Errorf("%s was ended by %w", name, err)
		} else {
			err = nil
		}
		ended <- err
		return err
	}
	text := token(5).String()
	rule := func(string) *door.Door { return d }

	guarded := httptest.NewServer(httpgate.Guard(d, httpgate.Options{})(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _ = handle(r.Context(), "HTTP") })))
	t.Cleanup(guarded.Close)
	go post(t, guarded.URL, text, http.NoBody)
	go func() {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("fencing-token", text))
		_, _ = grpcgate.Unary(rule)(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/shop/Pay"}, func(ctx context.Context, _ any) (any, error) { return nil, handle(ctx, "gRPC") })
	}()
	go func() {
		r := connect.NewRequest(&emptypb.Empty{})
		r.Header().Set(httpgate.Header, text)
		_, _ = connectgate.New(rule).WrapUnary(func(ctx context.Context, _ connect.AnyRequest) (connect.AnyResponse, error) {
			return nil, handle(ctx, "connect")
		})(t.Context(), r)
	}()
	go func() {
		v := mustEnter(t, d, 5)
		defer v.Leave()
		s, ctx, cancel := v.Stream(t.Context())
		defer cancel()
		_ = handle(ctx, "a stream")
		if err := s.Message(func() error { return nil }); !errors.Is(err, door.ErrOvertaken) {
			t.Errorf("a message after the marks were lost got %v", err)
		}
	}()
	for range 4 {
		<-inside
	}
	execute(t, dsn, endSession)
	for range 4 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

func post(t *testing.T, url, token string, body io.Reader) (status int) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
	if err != nil {
		t.Error(err)
		return 0
	}
	req.Header.Set(httpgate.Header, token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	resp.Body.Close()
	return resp.StatusCode
}

// A proxy that has lost its marks sends nothing more to the API. What it has sent as
// a whole has its answer: whoever comes next waits for that.
func TestProxySendsNothingMore(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	d := newDoor(t, door.Config{Marks: mustPostgres(t, dsn), MaxRequest: time.Hour, Bound: time.Minute})
	mustEnter(t, d, 5).Leave()
	inside, answer, cut := make(chan bool, 2), make(chan bool), make(chan error, 2)
	api := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.ReadFull(r.Body, make([]byte, 1))
		inside <- true
		_, err := io.Copy(io.Discard, r.Body)
		cut <- err
		<-answer
	}))
	t.Cleanup(api.Close)
	p, err := httpgate.NewProxy(httpgate.ProxyConfig{Upstream: api.URL, MaxRequest: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(p.Guard(d))
	t.Cleanup(proxy.Close)
	whole := make(chan int, 1)
	go func() { whole <- post(t, proxy.URL, token(5).String(), http.NoBody) }()
	<-inside
	if err := <-cut; err != nil {
		t.Fatalf("a request without a body: %v", err)
	}
	half, rest := io.Pipe()
	t.Cleanup(func() { rest.Close() })
	go post(t, proxy.URL, token(5).String(), half)
	if _, err := rest.Write(make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	<-inside
	execute(t, dsn, endSession)
	if err := <-cut; err == nil {
		t.Error("the API took half a request for a whole one")
	}
	close(answer)
	if status := <-whole; status != http.StatusOK {
		t.Errorf("the request that was sent as a whole got %d", status)
	}
}
