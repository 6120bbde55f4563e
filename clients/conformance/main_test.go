//go:build integration && linux

package conformance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/venv"
)

var check = testutil.Check

func must[T any](v T, err error) func(testing.TB) T { return testutil.Must(v, err) }

// A language is one way to use a client.
type language struct {
	name      string
	command   []string     // starts the adapter
	hosts     []string     // starts the host adapter
	prepare   func() error // builds or finds what the command needs; may be nil
	json      bool         // the client uses the JSON API
	unary     bool         // the proxy refuses the multiplexed connection
	eventLoop bool         // the adapter makes all its calls from one event loop
	secondAPI bool         // the adapter shares its transport code with the previous language
	hasDouble bool         // the client comes with a test double
	double    bool         // the adapter uses it, instead of a server
}

var python, errPython = venv.Python()

func findPython() error { return errPython }

var languages = []language{
	{name: "go", command: []string{os.Args[0]}, hosts: []string{os.Args[0], hostsArgument}},
	{
		name: "python-sync", command: []string{python, "adapters/adapter.py", "sync"}, hosts: []string{python, "adapters/hosts.py", "sync"},
		prepare: findPython, json: true, hasDouble: true,
	},
	{
		name: "python-async", command: []string{python, "adapters/adapter.py", "async"}, hosts: []string{python, "adapters/hosts.py", "async"},
		prepare: findPython, json: true, eventLoop: true, secondAPI: true, hasDouble: true,
	},
	{
		name: "node", command: []string{"node", "adapters/adapter.mjs"}, hosts: []string{"node", "adapters/hosts.mjs"},
		prepare: buildNode, json: true, eventLoop: true, hasDouble: true,
	},
	{
		name: "java", command: []string{"../java/conformance/adapter"}, hosts: []string{"../java/conformance/adapter", hostsArgument},
		prepare: buildJava, json: true, hasDouble: true,
	},
}

// variants returns the languages, and each again on its fallback and on its test double.
func variants() (all []language) {
	for _, l := range languages {
		unary, double := l, l
		unary.name, unary.unary = l.name+"-unary", true
		double.name, double.double = l.name+"-double", true
		if all = append(all, l); l.json {
			all = append(all, unary)
		}
		if l.hasDouble {
			all = append(all, double)
		}
	}
	return all
}

// adapterEnv is added to the environment of every adapter. Compiling the Python client and
// parsing extra certificates would otherwise take most of each start.
var adapterEnv = []string{adapterVariable + "=1", "PYTHONPATH=../python/src", "PYTHONDONTWRITEBYTECODE=", "NODE_EXTRA_CA_CERTS="}

var buildNode = sync.OnceValue(func() error {
	if out, err := exec.Command("npm", "--prefix", "../node", "run", "build", "--", "--no-types").CombinedOutput(); err != nil {
		return fmt.Errorf("building the Node.js client, which needs make deps: %w\n%s", err, out)
	}
	return nil
})

var buildJava = sync.OnceValue(func() error {
	if out, err := exec.Command("../java/build").CombinedOutput(); err != nil {
		return fmt.Errorf("building the Java client, which needs make deps: %w\n%s", err, out)
	}
	return nil
})

// noteSources lists the clients' source directories. The test cache records that, and so
// does not reuse a result after they have changed.
var noteSources = sync.OnceValue(func() (err error) {
	for _, dir := range []string{"adapters", "../python/src", "../node/src", "../java/holdfast-client/src/main", "../java/conformance/src"} {
		err = errors.Join(err, filepath.WalkDir(dir, func(_ string, _ fs.DirEntry, err error) error { return err }))
	}
	return err
})

var (
	holdfastProgram = flag.String("holdfast", "", "run this holdfast binary as the servers, instead of the current code")
	// shared serves the scenarios that do not damage or reconfigure their cluster.
	shared *localcluster.Cluster
)

func TestMain(m *testing.M) {
	if os.Getenv(adapterVariable) != "" {
		if os.Args[1] == hostsArgument {
			runGoHosts()
		} else {
			runGoAdapter()
		}
		return
	}
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (int, error) {
	// The scenarios mostly wait, so many run at once. More would starve each other.
	testutil.RunInParallel(32)
	dir, err := os.MkdirTemp("", "holdfast-conformance-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	if *holdfastProgram == "" {
		if *holdfastProgram, err = testbin.Build(dir, testbin.HoldfastPackage); err != nil {
			return 0, err
		}
	}
	data, err := os.MkdirTemp("/dev/shm", "holdfast-conformance-") // a busy disk would delay every call
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(data)
	if shared, err = localcluster.Start(context.Background(), clusterConfig(data, 5*time.Second)); err != nil {
		return 0, err
	}
	defer shared.Close()
	return pgtest.Main(m), nil
}

// clusterConfig takes a long election timeout, so that a busy machine causes few elections.
func clusterConfig(dir string, electionTimeout time.Duration) localcluster.Config {
	return localcluster.Config{
		Size: 3, Dir: dir, Command: []string{*holdfastProgram, "serve"},
		Flags: []string{"--election-timeout", electionTimeout.String(), "--heartbeat-interval", "200ms", "--log-level", "warn"},
	}
}

// startCluster starts a cluster for one test.
func startCluster(t *testing.T, options ...func(*localcluster.Config)) *localcluster.Cluster {
	config := clusterConfig(testutil.MemoryDir(t), 2*time.Second)
	for _, option := range options {
		option(&config)
	}
	c := must(localcluster.Start(t.Context(), config))(t)
	t.Cleanup(c.Close)
	return c
}
