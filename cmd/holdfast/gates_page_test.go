//go:build integration

package main

import (
	"context"
	"database/sql"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/gate/filegate"
	"holdfast/gate/s3gate"
	"holdfast/gate/sqlgate"
	"holdfast/internal/cli/gateopen"
)

// A pythonPlace is a resource that a gate and a program in Python write.
type pythonPlace struct {
	says  string // the place as docs/gates.md has it
	is    string
	write func(ctx context.Context, t fence.Token, inside func()) error
	read  func() string // empty if the program in Python has not written since
}

func sqliteInPython(t *testing.T) pythonPlace {
	path := filepath.Join(t.TempDir(), "shop.db")
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=journal_mode(WAL)")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if _, err := db.Exec(`CREATE TABLE invoice (id INTEGER PRIMARY KEY, paid); INSERT INTO invoice VALUES (7, '')`); err != nil {
		t.Fatal(err)
	}
	g, err := sqlgate.New(t.Context(), db, sqlgate.Config{Lock: "invoices", Dialect: sqlgate.SQLite, Logger: gateopen.DiscardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	return pythonPlace{"/srv/shop/shop.db", path, func(ctx context.Context, token fence.Token, inside func()) error {
		return g.Do(ctx, token, func(context.Context, *sqlgate.Snapshot) ([]sqlgate.Stmt, error) {
			inside()
			return []sqlgate.Stmt{sqlgate.Exec(`UPDATE invoice SET paid = ''`)}, nil
		})
	}, func() (paid string) {
		if err := db.QueryRow(`SELECT paid FROM invoice`).Scan(&paid); err != nil {
			t.Fatal(err)
		}
		return paid
	}}
}

func fileInPython(t *testing.T) pythonPlace {
	path := filepath.Join(t.TempDir(), "summary.json")
	g, err := filegate.New(t.Context(), filegate.Config{Path: path, Lock: "invoices", Logger: gateopen.DiscardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	return pythonPlace{"/srv/shop/summary.json", path, func(ctx context.Context, token fence.Token, inside func()) error {
		return g.Do(ctx, token, func(_ context.Context, u *filegate.Update) error {
			inside()
			_, err := u.Write(nil)
			return err
		})
	}, func() string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}}
}

// plainBoto is as much of boto3 as the recipe uses, for a server that asks for no
// signature. The answer to the first put of each program is lost.
const plainBoto = `
import os, urllib.error, urllib.request

class client:
    class exceptions:
        class ClientError(Exception):
            pass

    def __init__(self, _):
        self.lost = False

    def call(self, Bucket, Key, **more):
        try:
            return urllib.request.urlopen(urllib.request.Request(f"{os.environ['ENDPOINT']}/{Bucket}/{Key}", **more))
        except urllib.error.HTTPError as e:
            self.fail(e.code)

    def fail(self, status):
        e = self.exceptions.ClientError(status)
        e.response = {"ResponseMetadata": {"HTTPStatusCode": status}}
        raise e

    def get_object(self, **at):
        answer = self.call(**at)
        return {"Body": answer, "ETag": answer.headers["ETag"]}

    def put_object(self, Body, IfMatch, **at):
        self.call(method="PUT", data=Body, headers={"If-Match": IfMatch}, **at)
        if not self.lost:
            self.lost = True
            self.fail(503)
`

func s3InPython(t *testing.T) pythonPlace {
	endpoint, g := guardedObject(t, "invoices")
	at, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	modules := t.TempDir()
	if err := os.WriteFile(filepath.Join(modules, "boto3.py"), []byte(plainBoto), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PYTHONPATH", modules)
	t.Setenv("ENDPOINT", "http://"+at.Host)
	bucket, key, _ := strings.Cut(at.EscapedPath()[1:], "/")
	return pythonPlace{`"shop", "prices.json"`, `"` + bucket + `", "` + key + `"`, func(ctx context.Context, token fence.Token, inside func()) error {
		return g.(*s3gate.Gate).Do(ctx, token, func(_ context.Context, u *s3gate.Update) error {
			inside()
			_, err := u.Write(nil)
			return err
		})
	}, func() string {
		answer, err := http.Get(endpoint)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		payload, err := s3gate.Payload(text)
		if err != nil {
			t.Fatal(err)
		}
		return string(payload)
	}}
}

// TestGatesInPython runs what docs/gates.md tells programs in another language to
// do, word by word: they and a gate keep each other's late writes out.
func TestGatesInPython(t *testing.T) {
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Fatalf("this test needs python3 (apt-get install python3): %v", err)
	}
	page, err := os.ReadFile("../../docs/gates.md")
	if err != nil {
		t.Fatal(err)
	}
	sqlPage, err := os.ReadFile("../../docs/gates-sql.md")
	if err != nil {
		t.Fatal(err)
	}
	page = append(sqlPage, page...)
	recipes := regexp.MustCompile("(?s)<!-- TestGatesInPython runs this. -->\n```python\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	places := []func(*testing.T) pythonPlace{sqliteInPython, fileInPython, s3InPython}
	if len(recipes) != len(places) {
		t.Fatalf("docs/gates.md has %d recipes, want %d", len(recipes), len(places))
	}
	for i, open := range places {
		p := open(t)
		if !strings.Contains(recipes[i][1], p.says) {
			t.Fatalf("recipe %d does not write %s", i, p.says)
		}
		script := "import sys\ntoken = sys.argv[1]\n" + strings.ReplaceAll(recipes[i][1], p.says, p.is)
		token := func(n uint64) fence.Token {
			return fence.Token{Domain: fence.Domain{1}, Incarnation: 1, Lock: "invoices", Mode: fence.Exclusive, Number: n}
		}
		plainly := func(n uint64, passes bool) {
			t.Helper()
			said, err := exec.CommandContext(t.Context(), python, "-c", script, token(n).String()).CombinedOutput()
			if passes != (err == nil) || !passes && !strings.Contains(string(said), "stale: offered") || passes != (p.read() != "") {
				t.Fatalf("%s: the program with token %d got %v, and left %q: %s", p.says, n, err, p.read(), said)
			}
		}
		gated := func(n uint64, kind fence.Kind, inside func()) {
			t.Helper()
			if err := p.write(t.Context(), token(n), inside); fence.KindOf(err) != kind || kind == fence.KindNone && err != nil {
				t.Fatalf("%s: the gate gave token %d %v, want %s", p.says, n, err, kind)
			}
		}
		const top = 1 << 60 // more than a float can tell from its neighbour
		plainly(top+1, true)
		gated(top+1, fence.KindNone, func() {})
		plainly(top+1, true)
		gated(top+1, fence.KindStale, func() { plainly(top+2, true) })
		gated(top+3, fence.KindNone, func() {})
		plainly(top+2, false)
		plainly(top+3, true)
		gated(top+2, fence.KindStale, func() {})
	}
}
