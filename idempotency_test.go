package holdfast_test

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/testkit/lockertest"
)

// keyOf is the key that the next holder of lock has for an operation.
func keyOf(t *testing.T, s *memlock.Service, lock, operation string) string {
	t.Helper()
	l, err := s.Locker(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(l)
	g, err := l.Acquire(t.Context(), lock)
	if err != nil {
		t.Fatal(err)
	}
	key, err := g.IdempotencyKey(operation)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Every holder of a lock has the same key for an operation, at any service and
// after its lease as well; the page's recipe makes the same one.
func TestIdempotencyKeyIsTheOperations(t *testing.T) {
	// A key that differs from release to release would have work done twice.
	const lock, operation, want = "billing", "charge invoice 42 of 2026-12 für Zoë", "e7c3442d-2e64-886c-8b99-ba61090cad56"
	s := memlock.New(nil)
	l, err := s.Locker(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(l)
	old, err := l.Acquire(t.Context(), lock)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Revoke(lock, old.Token().Number, true, "test"); err != nil {
		t.Fatal(err)
	}
	next, another := keyOf(t, s, lock, operation), keyOf(t, memlock.New(nil), lock, operation)
	late, err := old.IdempotencyKey(operation)
	if err != nil || late != want || next != want || another != want {
		t.Errorf("old holder %s (%v), next holder %s, holder at another service %s: want %s", late, err, next, another, want)
	}
	if !regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-8[0-9a-f]{3}-[0-9a-f]{12}$`).MatchString(want) {
		t.Errorf("%s is no UUID of version 8", want)
	}
	if keyOf(t, s, "other", operation) == want || keyOf(t, s, lock, "charge invoice 43 of 2026-12") == want {
		t.Error("another lock, or another operation, has the same key")
	}

	page, err := os.ReadFile("docs/guides/no-gate.md")
	if err != nil {
		t.Fatal(err)
	}
	_, recipe, _ := strings.Cut(string(page), "```sh\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	out, err := exec.CommandContext(t.Context(), "sh", "-c", recipe+`key "$1" "$2"`, "sh", lock, operation).CombinedOutput()
	if got := strings.TrimSpace(string(out)); err != nil || got != want {
		t.Errorf("the recipe of docs/guides/no-gate.md says %s, %v: want %s", got, err, want)
	}
}

func TestIdempotencyKeyRefusesAttempts(t *testing.T) {
	l, err := memlock.New(nil).Locker(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(l)
	g, err := l.Acquire(t.Context(), "billing")
	if err != nil {
		t.Fatal(err)
	}
	for _, operation := range []string{"", "charge 42, " + g.Token().String()} {
		if key, err := g.IdempotencyKey(operation); !errors.Is(err, holdfast.ErrInvalid) || key != "" {
			t.Errorf("operation %q: key %q, %v", operation, key, err)
		}
	}
}
