//go:build integration

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// shownExample captures the language, the code and the output of a block that is followed by its output.
var shownExample = regexp.MustCompile("```(sh|go)\n([^`]*)```\n\n```text\n([^`]*)```")

// snippetProgram makes a program of some imports and a page's Go statements.
const snippetProgram = `package main

import (
	"context"
	"fmt"
	"holdfast"
	%s
)

func main() {
	if err := run(context.Background()); err != nil {
		panic(err)
	}
}

func run(ctx context.Context) error {
%s}
`

// TestEnginePagesShowTheirOutput runs the examples of each engine's page on the real system.
// Only the address is replaced, and the tokens' numbers may differ.
func TestEnginePagesShowTheirOutput(t *testing.T) {
	t.Parallel()
	for _, page := range []struct {
		name, system, address, imports string
		examples                       int
	}{
		{"engines", "postgres", "postgres://owner@db/shop", "", 1},
		{"engines/postgresql", "postgres", "postgres://owner@db/shop", "", 1},
		{"engines/etcd", "etcd", "etcd1:2379", `"time"; "holdfast/engine/etcdlock"; clientv3 "go.etcd.io/etcd/client/v3"`, 2},
		{"engines/zookeeper", "zk", "zk1:2181", `"time"; "holdfast/engine/zklock"`, 2},
		{"engines/redis", "redis", "redis1:6379", `"holdfast/engine/redislock"; "github.com/redis/go-redis/v9"`, 2},
	} {
		t.Run(filepath.Base(page.name), func(t *testing.T) {
			examples := shownExample.FindAllStringSubmatch(readFile("../../docs/guides/"+page.name+".md"), -1)
			if len(examples) != page.examples {
				t.Fatalf("the page has %d examples with output, want %d", len(examples), page.examples)
			}
			world := foreignWorlds[page.system](t)
			address := world.servers[0]
			if page.system == "postgres" {
				address = world.engine(address)
			}
			for _, example := range examples {
				if !strings.Contains(example[2], page.address) {
					t.Fatalf("the example does not use %s:\n%s", page.address, example[2])
				}
				got := runShownExample(t, example[1], strings.ReplaceAll(example[2], page.address, address), page.imports)
				t.Logf("output:\n%s", got)
				number := regexp.MustCompile(`token \d+`)
				if number.ReplaceAllString(got, "token N") != number.ReplaceAllString(example[3], "token N") {
					t.Errorf("the page shows:\n%s", example[3])
				}
			}
		})
	}
}

// runShownExample runs shell commands or Go statements, and returns their standard output.
func runShownExample(t *testing.T, language, code, imports string) string {
	dir := t.TempDir()
	noError(t, os.Symlink(testbin.Holdfast(t), filepath.Join(dir, "holdfast")))
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", code)
	if language == "go" {
		source := filepath.Join(dir, "main.go")
		noError(t, os.WriteFile(source, fmt.Appendf(nil, snippetProgram, imports, code), 0o600))
		cmd = exec.CommandContext(t.Context(), "go", "run", source)
	}
	cmd.Env = append(proc.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	cmd.Stderr = t.Output()
	return string(testutil.Must(cmd.Output())(t))
}
