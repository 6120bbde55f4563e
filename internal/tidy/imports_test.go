//go:build integration

package tidy

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A room is a folder of the house with all below it (unless a longer entry
// matches), and what it may import of this module. "public" stands for every
// room that users may import.
type room struct {
	path string // "" is the root package
	may  []string
}

var public = []string{"", "fence", "driver", "engine", "gate", "elect", "adaptor"}

// commandImports is what the packages of the CLI may import.
var commandImports = append(slices.Clone(public), "wire", "server", "sim", "lab", "internal/foreign", "internal/harness/port",
	"internal/asynclog", "internal/platform", "internal/platform/proctable", "internal/cli/supervise", "internal/cli/tty", "internal/input", "internal/pki", "internal/node/policy", "internal/node/policy/policyfile",
	"internal/client/clientconfig")

// suites are what the tests of every room may import besides what the room
// itself may: the suites and what these exercise.
var suites = []string{"fence", "driver", "driver/drivertest", "fence/fencetest", "", "internal/client/watchdog", "internal/harness/port", "internal/testkit", "internal/testkit/testwait", "internal/testkit/testchild", "internal/testkit/proxytest", "internal/testkit/browser"}

// house is the table of who may import whom. The first
// entry whose path is the longest match of a package's folder binds it.
var house = []room{
	{"", []string{"fence", "driver", "internal/client/watchdog", "internal/client/ctxerr", "internal/client/asyncdriver"}},
	{"fence", nil},
	{"fence/fencetest", []string{"fence", "internal/testkit/testchild"}},
	{"fence/sequencer", []string{"internal/input", "fence"}},
	{"driver", []string{"fence"}},
	{"driver/drivertest", []string{"fence", "driver", "", "internal/testkit/dnstest"}},
	{"internal/client/watchdog", []string{"internal/planted"}},
	{"internal/planted", nil},
	{"internal/node/keyspace", []string{"internal/planted"}},
	{"internal/node/policy", nil},
	{"internal/node/policy/policyfile", []string{"fence", "internal/input", "internal/node/policy"}},
	{"internal/harness/port", nil},
	{"internal/testkit", []string{"internal/harness/port"}},
	{"internal/testkit/testwait", nil},
	{"internal/tidy", nil},
	{"internal/tools", nil},
	{"wire", []string{"fence", "driver"}},
	{"engine/cluster", []string{"", "driver", "fence", "wire", "internal/client/ctxerr", "internal/client/asyncdriver", "internal/sessionconn", "internal/client/clientconfig", "internal/input", "server/tlsfiles"}},
	{"internal/client/asyncdriver", []string{"driver"}},
	{"internal/sessionconn", []string{"wire"}},
	{"engine/memlock", []string{"", "driver", "fence", "server/core", "server/lease"}},
	{"engine/redislock", []string{"", "driver", "fence", "internal/client/majority"}},
	{"engine/redlock", []string{"", "driver", "fence", "internal/client/majority"}},
	{"internal/client/majority", []string{"driver", "internal/client/endpoint", "internal/client/ctxerr"}},
	{"engine", []string{"", "driver", "fence", "internal/client/endpoint", "internal/client/ctxerr"}},
	{"internal/foreign", []string{"", "internal/input", "driver", "engine", "internal/client/endpoint", "internal/client/ctxerr"}},
	{"gate", []string{"fence"}},
	{"gate/door", []string{"fence", "gate/internal"}},
	{"gate/httpgate", []string{"fence", "gate/door"}},
	{"gate/grpcgate", []string{"fence", "gate/door"}},
	{"gate/connectgate", []string{"fence", "gate/door"}},
	{"elect", []string{"", "fence"}},
	{"idempotency", nil},
	{"adaptor", []string{"", "fence", "driver", "engine", "elect"}},
	{"server/core", []string{"internal/node/policy", "internal/planted", "internal/node/keyspace"}},
	{"server/store", []string{"internal/platform"}},
	{"server/tlsfiles", []string{"internal/input", "internal/pki"}},
	{"server/peer", nil},
	{"server/backup", []string{"server/core", "server/store", "internal/platform", "internal/node/keyspace"}},
	{"server/lease", []string{"server/core", "internal/planted"}},
	{"server/replica", []string{"server/core", "internal/planted"}},
	{"server", []string{"internal/node/policy", "internal/node/policy/policyfile", "internal/input", "server/tlsfiles", "server/peer", "server/backup", "server/replica", "server/lease", "server/core", "server/store", "wire", "fence", "driver", "fence/sequencer", "internal/node/nodeloop", "internal/asynclog", "internal/node/keyspace", "internal/sessionconn"}},
	{"sim", []string{"server/backup", "server/core", "server/lease", "server/replica", "internal/client/watchdog", "internal/planted", "fence", "gate/memgate", "internal/node/nodeloop", "internal/node/keyspace"}},
	{"lab", append(slices.Clone(public), "wire", "server", "sim", "internal/foreign", "internal/harness/port", "internal/platform", "internal/platform/proctable")},
	{"lab/internal/shots", []string{"internal/testkit/browser"}},
	{"examples", public},
	{"bench", append(slices.Clone(public), "wire", "server", "sim", "internal/harness/port", "internal/pki")},
	{"bench/gates", append(slices.Clone(public), "internal/testkit/pgtest", "internal/testkit/mariatest")},
	{"chaos", append(slices.Clone(public), "wire", "server", "sim", "internal/testkit/pgtest", "internal/pki")},
	{"cmd/holdfast", []string{"internal/cli"}},
	{"internal/cli", commandImports},
	{"internal/cli/supervise", []string{"internal/platform", "internal/platform/proctable", "internal/cli/tty"}},
	{"internal/node/nodeloop", []string{"server/core", "server/lease", "server/replica", "internal/planted", "internal/node/keyspace"}},
	{"internal/client/majority/majoritytest", append(slices.Clone(suites), "internal/client/majority")},
	{"internal/asynclog", nil},
	{"internal/testkit/browser", nil},
	{"internal/compat", nil},
	{"internal/client/ctxerr", nil},
	{"internal/client/endpoint", nil},
	{"internal/compat/etcdclients", nil},
	{"internal/harness", []string{"server/replica"}},
	{"internal/input", nil},
	{"internal/client/clientconfig", []string{"internal/input", "server/tlsfiles"}},
	{"internal/pki", nil},
	{"internal/platform", nil},
	{"internal/release", []string{"internal/cli"}},
	{"deploy", nil},
	{"internal/platform/proctable", nil},
	{"internal/testkit/proxytest", nil},
	{"internal/testkit/testchild", []string{"internal/testkit/testwait"}},
	{"internal/cli/tty", []string{"internal/platform/proctable"}},
}

// testMay lists what tests of a room may import beyond its own list and the
// suites: what they must start to be honest.
var testMay = map[string][]string{
	"":                            {"engine/memlock", "gate"},
	"adaptor":                     {"server", "gate"},
	"driver/drivertest":           {"engine/memlock"},
	"engine/cluster":              {"server", "gate"},
	"examples":                    {"server"},
	"wire":                        {"server"},
	"server":                      {"engine/cluster", "internal/harness", "internal/pki"},
	"server/peer":                 {"internal/harness"},
	"sim":                         {"engine/memlock"},
	"gate/connectgate":            {"gate/httpgate"},
	"gate/door":                   {"gate/connectgate", "gate/grpcgate", "gate/httpgate"},
	"elect":                       {"engine", "server"},
	"idempotency":                 {"engine/memlock", "gate"},
	"cmd/holdfast":                commandImports,
	"internal/compat":             append(slices.Clone(public), "wire", "server", "idempotency"),
	"engine/redislock":            {"internal/client/majority/majoritytest"},
	"engine/redlock":              {"internal/client/majority/majoritytest"},
	"internal/foreign":            {"server/tlsfiles"},
	"internal/input":              {"internal/pki"},
	"internal/compat/etcdclients": {"engine/cluster", "internal/cli", "internal/node/policy", "server/tlsfiles"},
	"internal/client/watchdog":    {},
}

// within reports whether folder is dir or below it. The root package is
// itself alone.
func within(folder, dir string) bool {
	if dir == "" {
		return folder == ""
	}
	return folder == dir || strings.HasPrefix(folder, dir+"/")
}

func roomOf(folder string) (room, bool) {
	var best room
	found := false
	for _, r := range house {
		if within(folder, r.path) && (!found || len(r.path) > len(best.path)) {
			best, found = r, true
		}
	}
	return best, found
}

func allowed(folder, target string, r room, test bool) bool {
	if within(target, r.path) && r.path != "" || target == folder {
		return true
	}
	lists := [][]string{r.may}
	if test {
		lists = append(lists, suites, testMay[r.path])
	}
	for _, list := range lists {
		for _, dir := range list {
			if !within(target, dir) {
				continue
			}
			// A room may be entered only by its own entry: naming
			// "driver" does not open "driver/drivertest".
			if own, _ := roomOf(target); own.path == dir || strings.HasPrefix(dir, own.path) || broad(dir) {
				return true
			}
		}
	}
	return false
}

// broad names entries that stand for all rooms below them.
func broad(dir string) bool {
	return dir == "engine" || dir == "gate" || dir == "adaptor" || dir == "server" || dir == "fence" || dir == "driver"
}

const module = "holdfast"

func folderOf(importPath string) (string, bool) {
	if importPath == module {
		return "", true
	}
	return strings.CutPrefix(importPath, module+"/")
}

func TestImportArrows(t *testing.T) {
	for _, s := range tree(t) {
		folder := s.dir()
		if folder == "." {
			folder = ""
		}
		r, ok := roomOf(folder)
		if !ok {
			t.Errorf("%s: the folder %q is no room of the house: put the code into one, or add the room to house with an ADR", s.path, folder)
			continue
		}
		for _, imp := range s.imports() {
			target, ours := folderOf(imp)
			if !ours {
				continue
			}
			if !allowed(folder, target, r, s.test) {
				t.Errorf("%s imports %s: room %q may import only %q", s.path, imp, r.path, r.may)
			}
		}
	}
}

// TestServerLayers keeps protocols away from the node, and the service layer free
// of protocols.
func TestServerLayers(t *testing.T) {
	banned := map[string][]string{
		"server/internal/v1rpc":   {"holdfast/server/internal/node", "holdfast/internal/node/nodeloop"},
		"server/internal/etcdrpc": {"holdfast/server/internal/node", "holdfast/internal/node/nodeloop"},
		"server/internal/service": {"holdfast/wire", "connectrpc.com", "net/http", "google.golang.org/grpc", "go.etcd.io/etcd"},
	}
	for _, s := range tree(t) {
		for _, imp := range s.imports() {
			if !s.test && slices.ContainsFunc(banned[s.dir()], func(ban string) bool { return within(imp, ban) }) {
				t.Errorf("%s imports %s", s.path, imp)
			}
		}
	}
}

// TestArrowsCanFail holds the checker itself: arrows that must be refused.
func TestArrowsCanFail(t *testing.T) {
	refused := []struct{ folder, target string }{
		{"gate/memgate", ""}, {"", "gate/memgate"}, {"fence", "driver"}, {"server/core", "fence"},
		{"server/store", "server/core"}, {"engine/cluster", "server"}, {"engine/cluster", "server/core"},
		{"engine/memlock", "server/replica"}, {"internal/client/watchdog", "fence"}, {"server", "engine/cluster"},
		{"driver", ""}, {"sim", "server"}, {"wire", "server/core"}, {"", "wire"},
	}
	for _, c := range refused {
		r, ok := roomOf(c.folder)
		if !ok || allowed(c.folder, c.target, r, false) {
			t.Errorf("%q → %q is accepted", c.folder, c.target)
		}
	}
	granted := []struct{ folder, target string }{
		{"server", "wire/holdfastv1/holdfastv1connect"}, {"engine/cluster", "wire"}, {"internal/cli/servecmd", "server"},
		{"sim/explore", "server/lease"}, {"engine/memlock", "server/lease"}, {"", "internal/client/watchdog"},
	}
	for _, c := range granted {
		r, ok := roomOf(c.folder)
		if !ok || !allowed(c.folder, c.target, r, false) {
			t.Errorf("%q → %q is refused", c.folder, c.target)
		}
	}
}

// TestImportClosure checks that who imports the client compiles no server and
// no other engine, that a gate costs its user package fence alone, and that
// what drives a browser for tests is not in the binary.
func TestImportClosure(t *testing.T) {
	cases := []struct {
		pkg    string
		banned []string
	}{
		{"holdfast", []string{"holdfast/server", "holdfast/engine", "holdfast/wire", "holdfast/gate", "go.etcd.io", "modernc.org", "github.com", "google.golang.org"}},
		{"holdfast/engine/cluster", []string{"holdfast/server", "holdfast/engine/memlock", "holdfast/gate", "go.etcd.io", "modernc.org", "github.com/spf13"}},
		{"holdfast/engine/zklock", []string{"holdfast/server", "holdfast/wire", "holdfast/gate", "github.com", "google.golang.org", "go.etcd.io"}},
		{"holdfast/engine/redislock", []string{"holdfast/server", "holdfast/wire", "holdfast/engine/redlock", "holdfast/gate", "google.golang.org"}},
		{"holdfast/engine/redlock", []string{"holdfast/server", "holdfast/wire", "holdfast/engine/redislock", "holdfast/gate", "google.golang.org"}},
		{"holdfast/engine/pglock", []string{"holdfast/server", "holdfast/wire", "holdfast/gate", "google.golang.org", "go.etcd.io", "modernc.org"}},
		{"holdfast/engine/etcdlock", []string{"holdfast/server", "holdfast/wire", "holdfast/gate", "holdfast/engine/cluster", "holdfast/engine/memlock", "go.etcd.io/etcd/server", "go.etcd.io/raft"}},
		{"holdfast/fence", []string{"github.com", "golang.org/x", "google.golang.org", "go.etcd.io"}},
		{"holdfast/gate/memgate", []string{"holdfast/driver", "holdfast/internal", "github.com", "google.golang.org"}},
		{"holdfast/cmd/holdfast", []string{"holdfast/lab/internal", "github.com/chromedp"}},
		{"holdfast/gate/sqlgate", []string{"holdfast/driver", "holdfast/internal", "modernc.org", "github.com", "google.golang.org"}},
		{"holdfast/gate/httpgate", []string{"holdfast/driver", "holdfast/internal", "modernc.org", "github.com", "golang.org/x", "google.golang.org"}},
		{"holdfast/gate/grpcgate", []string{"holdfast/driver", "holdfast/internal", "modernc.org", "connectrpc.com"}},
		{"holdfast/gate/connectgate", []string{"holdfast/driver", "holdfast/internal", "modernc.org", "google.golang.org/grpc"}},
		{"holdfast/gate/s3gate", []string{"holdfast/driver", "holdfast/internal", "database/sql", "github.com", "golang.org/x", "google.golang.org"}},
		{"holdfast/gate/s3gate/miniostore", []string{"holdfast/driver", "holdfast/internal", "github.com/aws", "github.com/johannesboyne"}},
		{"holdfast/gate/s3gate/awsstore", []string{"holdfast/driver", "holdfast/internal", "github.com/minio", "github.com/johannesboyne"}},
		{"holdfast/gate/redisgate", []string{"holdfast/driver", "holdfast/internal", "database/sql", "google.golang.org"}},
		{"holdfast/idempotency", []string{"holdfast/fence", "holdfast/driver", "holdfast/internal", "modernc.org", "github.com", "golang.org/x", "google.golang.org"}},
		{"holdfast/gate/filegate", []string{"holdfast/driver", "holdfast/internal", "database/sql", "github.com", "golang.org/x", "google.golang.org"}},
		{"holdfast/adaptor/certmagiclock", []string{"holdfast/server", "holdfast/engine", "holdfast/wire", "holdfast/gate", "google.golang.org"}},
		{"holdfast/adaptor/gooselock", []string{"holdfast/server", "holdfast/engine", "holdfast/wire", "holdfast/gate", "google.golang.org", "github.com/jackc", "modernc.org"}},
		{"holdfast/adaptor/clientgolock", []string{"holdfast/server", "holdfast/engine/memlock", "holdfast/gate", "go.etcd.io"}},
		{"holdfast/adaptor/gocronlock", []string{"holdfast/server", "holdfast/engine", "holdfast/wire", "holdfast/gate", "google.golang.org"}},
	}
	for _, c := range cases {
		cmd := exec.Command("go", "list", "-deps", c.pkg)
		cmd.Dir = root
		if folder, _ := folderOf(c.pkg); within(folder, "adaptor") {
			cmd.Dir = filepath.Join(root, folder) // a module of its own
		}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("go list -deps %s: %v\n%s", c.pkg, err, out)
			continue
		}
		for _, dep := range strings.Fields(string(out)) {
			for _, ban := range c.banned {
				// Package tlsfiles only reads certificates, for clients too.
				if (dep == ban || strings.HasPrefix(dep, ban+"/")) && dep != "holdfast/server/tlsfiles" {
					t.Errorf("%s compiles %s", c.pkg, dep)
				}
			}
		}
	}
}

// TestAdaptorsAreModules checks that what an adaptor needs is no burden of who
// uses Holdfast without it: each is a module of its own, and the library that
// it is for is not among the requirements of the root module.
func TestAdaptorsAreModules(t *testing.T) {
	libraries := map[string]string{
		"certmagiclock": "github.com/caddyserver/certmagic",
		"clientgolock":  "k8s.io/client-go",
		"gocronlock":    "github.com/go-co-op/gocron/v2",
		"gooselock":     "github.com/pressly/goose/v3",
	}
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(append([]string{root}, path...)...))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	folders, err := os.ReadDir(filepath.Join(root, "adaptor"))
	if err != nil || len(folders) != len(libraries) {
		t.Errorf("adaptor/ has %d folders (%v), and %d have their library here", len(folders), err, len(libraries))
	}
	for name, library := range libraries {
		mod := read("adaptor", name, "go.mod")
		for _, line := range []string{"module holdfast/adaptor/" + name + "\n", "replace holdfast => ../..\n", "\t" + library + " v"} {
			if !strings.Contains(mod, line) {
				t.Errorf("adaptor/%s/go.mod has no %q", name, line)
			}
		}
		if strings.Contains(read("go.mod"), library+" ") {
			t.Errorf("the root module requires %s", library)
		}
	}
}
