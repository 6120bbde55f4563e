package main

import (
	"encoding/json"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestValueCommands(t *testing.T) {
	t.Parallel()
	s := dev(t)
	value := func(want int, args ...string) string {
		t.Helper()
		code, stdout, stderr := execute(append([]string{"value", "--server", s.addr}, args...)...)
		if code != want {
			t.Fatalf("value %.80q: exit code %d, want %d: %s", args, code, want, stderr)
		}
		return stdout + stderr
	}
	value(exit.Missing, "get", "v")
	for _, text := range []string{"primary", "", " \"$HOME\"\r\n\x00\xff"} {
		value(exit.OK, "put", "v", text)
		if got := value(exit.OK, "get", "v"); got != text {
			t.Errorf("stored %q, read %q", text, got)
		}
	}
	p := newProgram(t, s.on(), "value", "put", "v", "--file", "-")
	p.cmd.Stdin = strings.NewReader("piped\n")
	p.start().expect(exit.OK)
	value(exit.Failure, "put", "v", "x", "--if-revision", "0")
	value(exit.Usage, "put", "v", "x", "--token", "")
	value(exit.Usage, "put", "v", strings.Repeat("x", 4097))
	var got struct {
		Revision string
		Value    []byte
	}
	if err := json.Unmarshal([]byte(value(exit.OK, "get", "v", "-o", "json")), &got); err != nil || string(got.Value) != "piped\n" {
		t.Fatalf("got %+v, %v", got, err)
	}
	if out := value(exit.Missing, "get", "v "); !strings.Contains(out, `warning: the name "v "`) {
		t.Errorf("no warning in %q", out)
	}
	value(exit.OK, "delete", "v", "--if-revision", got.Revision)
	value(exit.Missing, "delete", "v")

	value(exit.OK, "put", "caf\u00e9/x", "1")
	if _, out, _ := execute("lock", "list", "cafe\u0301", "--server", s.addr); !strings.Contains(out, "caf\u00e9/x") {
		t.Errorf("a decomposed prefix lists %q", out)
	}
}
