//go:build integration && linux

package frameworktest

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/labstack/echo/v4"

	"holdfast/idempotency"
	"holdfast/internal/testkit/testutil"
)

func newKeys(t *testing.T) *idempotency.Keys {
	db := testutil.OpenDB(t, "sqlite", "file:"+testutil.MemoryDir(t)+"/keys")
	return must(idempotency.NewKeys(t.Context(), db))(t)
}

// An echoAPI has one route, whose calls it counts.
type echoAPI struct {
	*echo.Echo
	once  func(http.Handler) http.Handler
	calls atomic.Int32
}

func newEchoAPI(t *testing.T, handler echo.HandlerFunc) *echoAPI {
	options := idempotency.Options{Owner: idempotency.OneOwner, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
	api := &echoAPI{Echo: echo.New(), once: idempotency.Once(newKeys(t), options)}
	api.Logger.SetOutput(io.Discard)
	api.POST("/charges", func(c echo.Context) error {
		api.calls.Add(1)
		return handler(c)
	})
	return api
}

func decline(echo.Context) error { return echo.NewHTTPError(http.StatusPaymentRequired, "declined") }

// withTimeout ends the request's context before Echo writes an error, as Echo's own middleware does.
func withTimeout(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		ctx, cancel := context.WithTimeout(c.Request().Context(), time.Hour)
		defer cancel()
		c.SetRequest(c.Request().WithContext(ctx))
		return next(c)
	}
}

func recovering(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) (err error) {
		defer func() {
			if recover() != nil {
				err = echo.ErrInternalServerError
			}
		}()
		return next(c)
	}
}

// charge sends a request whose context ends with the handler, as a server's does.
func charge(ctx context.Context, h http.Handler, key string) *httptest.ResponseRecorder {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/charges", nil)
	r.Header.Set(idempotency.Header, key)
	h.ServeHTTP(w, r)
	return w
}

// Echo writes a handler's error after its middleware has returned. Once took the silence for an empty 200.
func TestDeclinedChargeUnderEcho(t *testing.T) {
	type opaque struct{ http.ResponseWriter }
	placements := map[string]func(*echoAPI) http.Handler{
		"around the router": func(api *echoAPI) http.Handler { return api.once(api) },
		"as middleware": func(api *echoAPI) http.Handler {
			api.Use(echo.WrapMiddleware(api.once))
			return api
		},
		"behind a timeout and another writer": func(api *echoAPI) http.Handler {
			api.Use(withTimeout, echo.WrapMiddleware(func(next http.Handler) http.Handler {
				next = api.once(next)
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(opaque{w}, r) })
			}))
			return api
		},
	}
	errorHandlers := map[string]struct {
		write echo.HTTPErrorHandler
		body  string
	}{
		"JSON":    {nil, `{"message":"declined"}` + "\n"},
		"text":    {func(_ error, c echo.Context) { _ = c.String(http.StatusPaymentRequired, "declined") }, "declined"},
		"no body": {func(_ error, c echo.Context) { _ = c.NoContent(http.StatusPaymentRequired) }, ""},
	}
	for placement, place := range placements {
		for format, errorHandler := range errorHandlers {
			t.Run(placement+"/"+format, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					api := newEchoAPI(t, decline)
					if errorHandler.write != nil {
						api.HTTPErrorHandler = errorHandler.write
					}
					h := place(api)
					for i, key := range []string{"a", "a", "a", "b", "b"} {
						w := charge(t.Context(), h, key)
						if w.Code != http.StatusPaymentRequired || w.Body.String() != errorHandler.body {
							t.Errorf("request %d got %d %q", i, w.Code, w.Body)
						}
					}
					if n := api.calls.Load(); n != 2 {
						t.Errorf("two keys made %d charges", n)
					}
				})
			})
		}
	}
}

// A caller that has given up retries while Echo is still writing the error, slowly and in parts.
func TestFastRetryUnderEchoGetsNoPartialResponse(t *testing.T) {
	for name, callerLeaves := range map[string]bool{"the caller waits": false, "the caller has left": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, leave := context.WithCancel(t.Context())
				defer leave()
				api := newEchoAPI(t, func(c echo.Context) error {
					if callerLeaves {
						leave()
					}
					return decline(c)
				})
				api.Use(echo.WrapMiddleware(api.once))
				api.HTTPErrorHandler = func(_ error, c echo.Context) {
					<-time.After(2 * time.Second)
					c.Response().WriteHeader(http.StatusPaymentRequired)
					for _, part := range []string{"decl", "ined"} {
						<-time.After(2 * time.Second)
						_, _ = io.WriteString(c.Response(), part)
					}
				}
				go charge(ctx, api, "a")
				var last *httptest.ResponseRecorder
				for range 30 {
					<-time.After(500 * time.Millisecond)
					last = charge(t.Context(), api, "a")
					isWhole := last.Code == http.StatusPaymentRequired && last.Body.String() == "declined"
					if !isWhole && last.Code != http.StatusConflict {
						t.Errorf("a retry got %d %q", last.Code, last.Body)
					}
				}
				if last.Code != http.StatusPaymentRequired || api.calls.Load() != 1 {
					t.Errorf("the last retry got %d after %d charges", last.Code, api.calls.Load())
				}
			})
		})
	}
}

func TestOtherOutcomesUnderEcho(t *testing.T) {
	for name, c := range map[string]struct {
		handler      echo.HandlerFunc
		first, retry int
		calls        int32
	}{
		"silence": {func(echo.Context) error { return nil }, http.StatusOK, http.StatusOK, 1},
		"not processed": {
			func(echo.Context) error { return echo.ErrTooManyRequests },
			http.StatusTooManyRequests, http.StatusTooManyRequests, 2,
		},
		"undone": {func(c echo.Context) error {
			idempotency.Undone(c.Request().Context())
			return echo.ErrServiceUnavailable
		}, http.StatusServiceUnavailable, http.StatusServiceUnavailable, 2},
		"panic": {func(echo.Context) error { panic("bug") }, http.StatusInternalServerError, http.StatusConflict, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				api := newEchoAPI(t, c.handler)
				api.Use(recovering, echo.WrapMiddleware(api.once))
				first := charge(t.Context(), api, "a").Code
				<-time.After(time.Minute)
				retry := charge(t.Context(), api, "a").Code
				if first != c.first || retry != c.retry || api.calls.Load() != c.calls {
					t.Errorf("got %d and then %d, after %d calls", first, retry, api.calls.Load())
				}
			})
		})
	}
}

// Outside Echo's router, silence is final, and is stored before the caller gets it.
func TestSilentHandlerOutsideEcho(t *testing.T) {
	api := newEchoAPI(t, func(c echo.Context) error {
		c.Response().Header().Set("Location", "/charges/1")
		return nil
	})
	h := api.once(api)
	for _, replayed := range []string{"", "true"} {
		w := charge(t.Context(), h, "a")
		if w.Code != http.StatusOK || w.Header().Get("Location") != "/charges/1" ||
			w.Header().Get(idempotency.ReplayedHeader) != replayed {
			t.Errorf("got %d with %v", w.Code, w.Header())
		}
	}
}
