//go:build integration

package redisgate_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/internal/testkit/redistest"

	"github.com/redis/go-redis/v9"
)

// plainly writes as docs/gates/redis.md tells programs in other languages to: with the
// record's fields, and the script as it is.
func plainly(t *testing.T, client *redis.Client, token string, command ...any) bool {
	t.Helper()
	script, err := os.ReadFile("step.lua")
	if err != nil {
		t.Fatal(err)
	}
	const record = "holdfast:gate:{invoices}"
	number := func(token string) uint64 {
		text, _, _ := strings.Cut(token, "@")
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	_, rest, _ := strings.Cut(token, "@")
	parts := strings.SplitN(rest, ".", 4)
	field := "mark " + parts[0] + " " + parts[2][1:]
	have := client.HGetAll(t.Context(), record).Val()
	mark, _, _ := strings.Cut(have[field], " ")
	if have["active"] != "" && have["active"] != parts[0] || mark != "" && mark != token && number(mark) >= number(token) {
		return false
	}
	args := []any{have["version"], fmt.Sprint(time.Now().UnixNano())}
	if mark == token {
		args = append(args, 0)
	} else {
		args = append(args, 2, "active", parts[0], field, token+" "+time.Now().UTC().Format(time.RFC3339)+" another program")
	}
	args = append(append(args, len(command)), command...)
	answer, err := client.Eval(t.Context(), string(script), []string{record, record + ":done", fmt.Sprint(command[1])}, args...).Slice()
	if err != nil || answer[0] != "ran" || answer[1] != "" {
		t.Fatalf("the script answered %v, %v", answer, err)
	}
	return true
}

// A program in another language and a gate keep each other's late writes out.
func TestAnotherLanguage(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g := open(t, client)
	for i, c := range []struct {
		number uint64
		plain  bool
		passes bool
	}{{33, true, true}, {33, false, true}, {34, false, true}, {33, true, false}, {35, true, true}, {34, false, false}, {35, true, true}, {35, false, true}} {
		value := strconv.Itoa(i)
		passed := false
		if c.plain {
			passed = plainly(t, client, token(c.number).String(), "SET", "k", value)
		} else {
			err := do(t, g, c.number, []any{"SET", "k", value})
			if passed = err == nil; !passed && fence.KindOf(err) != fence.KindStale {
				t.Fatal(err)
			}
		}
		if passed != c.passes || (client.Get(t.Context(), "k").Val() == value) != c.passes {
			t.Errorf("write %d (%+v) passed: %v", i, c, passed)
		}
	}
}

// A step that ran, and is sent again after the record has changed, is answered as one
// that did not run. So who judges anew after "changed" must not have a client that
// repeats by itself, which docs/gates/redis.md says.
func TestRepeatedStepMayBeAnsweredAsChanged(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	open(t, client)
	script, err := os.ReadFile("step.lua")
	if err != nil {
		t.Fatal(err)
	}
	const record = "holdfast:gate:{invoices}"
	version := client.HGet(t.Context(), record, "version").Val()
	step := func(name string, args ...any) any {
		t.Helper()
		answer, err := client.Eval(t.Context(), string(script), []string{record, record + ":done", "{invoices}:total"}, append([]any{version, name}, args...)...).Slice()
		if err != nil {
			t.Fatal(err)
		}
		return answer[0]
	}
	write := []any{0, 3, "INCRBY", "{invoices}:total", 42}
	for range 2 {
		if got := step("write", write...); got != "ran" {
			t.Fatalf("a step, and its repeat, are answered %v", got)
		}
	}
	step("raise", 1, "field", "value")
	if got := step("write", write...); got != "changed" {
		t.Errorf("a repeat after a raise is answered %v: then docs/gates/redis.md may allow repeats", got)
	}
	if total := client.Get(t.Context(), "{invoices}:total").Val(); total != "42" {
		t.Errorf("the total is %s: want one write of 42", total)
	}
}
