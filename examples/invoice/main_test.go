//go:build integration

package main

import (
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/server"
)

func TestProgramWritesTheInvoice(t *testing.T) {
	dir := t.TempDir()
	addr := servertest.Start(t, server.Config{}).Addr()
	source := strings.Replace(string(testutil.Must(os.ReadFile("main.go"))(t)), "127.0.0.1:7433", addr, 1)
	testutil.Check(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(source), 0o600))
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(dir, "invoice"), filepath.Join(dir, "main.go"))
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	for _, want := range []string{"holding token 1\n", "holding token 2\n"} {
		run := exec.CommandContext(t.Context(), filepath.Join(dir, "invoice"))
		run.Dir = dir
		if out, err := run.CombinedOutput(); err != nil || string(out) != want {
			t.Fatalf("got %q, %v; want %q", out, err, want)
		}
	}
	db := testutil.Must(sql.Open("sqlite", filepath.Join(dir, "shop.db")))(t)
	defer db.Close()
	var eur int
	if err := db.QueryRowContext(t.Context(), `SELECT eur FROM invoice WHERE id = 4711`).Scan(&eur); err != nil || eur != 250 {
		t.Errorf("the invoice is %d EUR, %v", eur, err)
	}
}
