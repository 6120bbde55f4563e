package idempotency_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/emptypb"
	"modernc.org/sqlite"

	"holdfast/fence"
	"holdfast/gate/connectgate"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/idempotency"
)

// All holders send the same key, so the refusal of one must not be replayed.
func TestGateRefusalIsNotRemembered(t *testing.T) {
	databases(t, func(t *testing.T, open func() *sql.DB) {
		token := fence.Token{Domain: fence.Domain{1}, Lock: "invoices", Mode: fence.Exclusive, Number: 2}
		d, err := door.New(t.Context(), door.Config{Lock: token.Lock, Marks: door.MemoryMarks(), Logger: quiet})
		if err == nil {
			err = d.Arm(t.Context(), token)
		}
		if err != nil {
			t.Fatal(err)
		}
		var runs atomic.Int32
		for name, guarded := range map[string]http.Handler{
			"http": httpgate.Guard(d, httpgate.Options{})(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) })),
			"connect": connect.NewUnaryHandlerSimple("/shop.Invoices/Pay", func(_ context.Context, in *emptypb.Empty) (*emptypb.Empty, error) {
				runs.Add(1)
				return in, nil
			}, connect.WithInterceptors(connectgate.New(func(string) *door.Door { return d }))),
		} {
			at := serve(t, open(), idempotency.Options{}, guarded.ServeHTTP)
			var got []int
			for _, token.Number = range []uint64{1, 2, 2} {
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, at, strings.NewReader("{}"))
				req.Header = http.Header{idempotency.Header: {name}, httpgate.Header: {token.String()}, "Content-Type": {"application/json"}}
				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				got = append(got, resp.StatusCode)
			}
			if n := runs.Swap(0); n != 1 || !slices.Equal(got, []int{409, 200, 200}) {
				t.Errorf("%s: statuses %v and %d runs; want 409, 200, 200 and one run", name, got, n)
			}
		}
	})
}

// connect reports an error of the gRPC protocol in trailers.
func TestRefusalInATrailerIsNotRemembered(t *testing.T) {
	databases(t, func(t *testing.T, open func() *sql.DB) {
		at := serve(t, open(), idempotency.Options{}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(http.TrailerPrefix+httpgate.RefusedHeader, "stale")
		})
		post(t, at, "", "k")
		if got := post(t, at, "", "k"); got.replayed {
			t.Errorf("the refusal was replayed: %+v", got)
		}
	})
}

// A request that a proxy forwarded without getting a response may have run.
func TestUnknownOutcomeIsRemembered(t *testing.T) {
	databases(t, func(t *testing.T, open func() *sql.DB) {
		at := serve(t, open(), idempotency.Options{}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(httpgate.RefusedHeader, "unanswered")
			w.WriteHeader(http.StatusGatewayTimeout)
		})
		post(t, at, "", "k")
		if got := post(t, at, "", "k"); !got.replayed {
			t.Errorf("the request ran again: %+v", got)
		}
	})
}

// lossyDB is a SQLite database that loses the reply to the first statement that
// starts with verb, after calling meanwhile.
type lossyDB struct {
	path, verb string
	meanwhile  func()
	lost       atomic.Bool
}

func (*lossyDB) Driver() driver.Driver { return &sqlite.Driver{} }

func (l *lossyDB) Connect(context.Context) (driver.Conn, error) {
	conn, err := l.Driver().Open(l.path)
	return lossyConn{conn, l}, err
}

type lossyConn struct {
	driver.Conn
	db *lossyDB
}

func (c lossyConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	res, err := c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
	if strings.HasPrefix(query, c.db.verb) && !c.db.lost.Swap(true) {
		c.db.meanwhile()
		return nil, io.ErrUnexpectedEOF
	}
	return res, err
}

// The 503 after a lost reply tells the client to try again, so that must work.
func TestLostClaimIsReleased(t *testing.T) {
	db := sql.OpenDB(&lossyDB{path: filepath.Join(t.TempDir(), "keys.db"), verb: "INSERT", meanwhile: func() {}})
	defer db.Close()
	at := serve(t, db, idempotency.Options{}, func(http.ResponseWriter, *http.Request) {})
	for _, want := range []int{http.StatusServiceUnavailable, http.StatusOK} {
		if got := post(t, at, "", "k"); got.status != want {
			t.Fatalf("got %+v, want status %d", got, want)
		}
	}
}

// A DELETE that is repeated after a lost reply must spare the next request's row.
func TestRepeatedReleaseSparesTheNextClaim(t *testing.T) {
	released, claimed, finish, finished := make(chan struct{}), make(chan struct{}), make(chan struct{}), make(chan error)
	db := sql.OpenDB(&lossyDB{path: filepath.Join(t.TempDir(), "keys.db"), verb: "DELETE", meanwhile: func() {
		close(released)
		<-claimed
	}})
	defer db.Close()
	var runs atomic.Int32
	at := serve(t, db, idempotency.Options{}, func(_ http.ResponseWriter, r *http.Request) {
		switch runs.Add(1) {
		case 1:
			idempotency.Undone(r.Context())
		case 2:
			close(claimed)
			<-finish
		}
	})
	go func() {
		<-released
		_, err := send(t.Context(), http.MethodPost, at, "", "k")
		finished <- err
	}()
	post(t, at, "", "k")
	if got := post(t, at, "", "k"); got.status != http.StatusConflict {
		t.Errorf("while the second request runs, a third got %+v", got)
	}
	close(finish)
	if err := <-finished; err != nil {
		t.Error(err)
	}
}

// The guide's statements debit the account once, however often they run.
func TestGuideChargesOnce(t *testing.T) {
	page, err := os.ReadFile("../docs/guides/no-gate.md")
	if err != nil {
		t.Fatal(err)
	}
	databases(t, func(t *testing.T, open func() *sql.DB) {
		_, recipe, _ := strings.Cut(string(page), "```sql\n-- "+filepath.Base(t.Name()))
		recipe, _, _ = strings.Cut(recipe, "```")
		db, balance := open(), 0
		_, err := db.Exec(`CREATE TABLE charge (key text PRIMARY KEY, invoice int, amount int);
CREATE TABLE account (id int, balance int); INSERT INTO account VALUES (7, 100);` + recipe + recipe)
		if err = errors.Join(err, db.QueryRow(`SELECT balance FROM account`).Scan(&balance)); err != nil || balance != 70 {
			t.Errorf("the balance is %d, %v; want 70", balance, err)
		}
	})
}
