package zktest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/partition"
)

// Tick is the ensemble's tickTime: sessions end at multiples of it.
const Tick = 200 * time.Millisecond

// jars are the archives that a server needs, where Debian keeps them. Jute comes first,
// because the manifest of zookeeper.jar names the system's version of it.
var jars = []string{"zookeeper-jute.jar", "zookeeper.jar", "slf4j-api.jar", "slf4j-simple.jar"}

// An Ensemble is three ZooKeeper servers that elect a leader.
type Ensemble struct {
	All    []*Server
	dir    string
	jarDir string             // has ZooKeeper's own archives; "" for the system's
	peers  *partition.Network // nil if the servers talk directly
	free   func()             // gives the ports back
}

// A Server is one member of an [Ensemble].
type Server struct {
	// Addr is where it serves clients, host and port.
	Addr string

	dir    string
	server proc.Program
}

// Start makes an ensemble and returns when it has a leader. Each setting is a
// line of its configuration ("maxSessionTimeout=20000"). The caller calls Stop.
func Start(settings ...string) (*Ensemble, error) { return start(&Ensemble{}, settings) }

// StartFrom is [Start] for the version of ZooKeeper whose archives are in jarDir.
func StartFrom(jarDir string, settings ...string) (*Ensemble, error) {
	return start(&Ensemble{jarDir: jarDir}, settings)
}

// StartWithRelays is [Start] for a test that calls [Ensemble.Isolate].
func StartWithRelays(settings ...string) (*Ensemble, error) {
	return start(&Ensemble{peers: partition.New()}, settings)
}

// Isolate cuts a follower from the leader until the test ends.
func (e *Ensemble) Isolate(t testing.TB, follower int) { e.peers.Isolate(t, follower) }

func start(e *Ensemble, settings []string) (*Ensemble, error) {
	var err error
	if e.dir, err = (proc.Account{}).TempDir("zktest-", false); err != nil {
		return nil, err
	}
	if err = e.start(settings); err != nil {
		return nil, errors.Join(err, e.Stop())
	}
	return e, nil
}

func (e *Ensemble) start(settings []string) error {
	const members = 3
	addrs, free, err := port.Reserve(3 * members)
	if err != nil {
		return err
	}
	e.free = free
	var ports []string
	for _, addr := range addrs {
		_, number, _ := net.SplitHostPort(addr)
		ports = append(ports, number)
	}
	// A failed election lasts initLimit ticks, which the leases of tests must outlive.
	config := append([]string{
		"tickTime=" + strconv.FormatInt(Tick.Milliseconds(), 10), "initLimit=50", "syncLimit=50",
		"minSessionTimeout=1000", "maxSessionTimeout=120000", "maxClientCnxns=0",
		"admin.enableServer=false", "4lw.commands.whitelist=*",
	}, settings...)
	for i := range members {
		s := &Server{Addr: net.JoinHostPort("127.0.0.1", ports[3*i+2]), dir: filepath.Join(e.dir, strconv.Itoa(i+1))}
		own := append([]string{"clientPortAddress=127.0.0.1", "clientPort=" + ports[3*i+2], "dataDir=" + s.dir}, config...)
		for j := range members {
			quorum := addrs[3*j]
			if e.peers != nil && j != i {
				if quorum, err = e.peers.Relay(quorum, j, func([]byte) int { return i }); err != nil {
					return err
				}
			}
			own = append(own, fmt.Sprintf("server.%d=%s:%s", j+1, quorum, ports[3*j+1]))
		}
		if err := os.Mkdir(s.dir, 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(s.dir, "myid"), []byte(strconv.Itoa(i+1)), 0o600); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(s.dir, "zoo.cfg"), []byte(strings.Join(own, "\n")+"\n"), 0o600); err != nil {
			return err
		}
		e.All = append(e.All, s)
	}
	return e.Run()
}

// Run starts the servers that do not run, and returns when all serve.
func (e *Ensemble) Run() error {
	for _, s := range e.All {
		if !s.server.Running() {
			if err := s.start(e); err != nil {
				return err
			}
		}
	}
	for _, s := range e.All {
		if err := s.server.Await("a quorum", func() bool { return s.Mode() != "" }); err != nil {
			return err
		}
	}
	return nil
}

// Servers returns the addresses of all servers.
func (e *Ensemble) Servers() []string {
	var all []string
	for _, s := range e.All {
		all = append(all, s.Addr)
	}
	return all
}

// Leader returns the server that leads, or nil if none does.
func (e *Ensemble) Leader() *Server {
	for _, s := range e.All {
		if s.Mode() == "leader" {
			return s
		}
	}
	return nil
}

// Stop kills the servers and removes what they had.
func (e *Ensemble) Stop() error {
	for _, s := range e.All {
		s.Kill()
	}
	if e.peers != nil {
		e.peers.Close()
	}
	if e.free != nil {
		e.free()
	}
	return os.RemoveAll(e.dir)
}

// java returns the command line of a JVM with ZooKeeper's classes.
func (e *Ensemble) java(args ...string) ([]string, error) {
	java, err := proc.Find("java", "default-jre-headless")
	if err != nil {
		return nil, err
	}
	var path []string
	for _, jar := range jars {
		file := filepath.Join("/usr/share/java", jar)
		if e.jarDir != "" && strings.HasPrefix(jar, "zookeeper") {
			file = filepath.Join(e.jarDir, jar)
		}
		if _, err := os.Stat(file); err != nil {
			return nil, fmt.Errorf("zktest: %w: install ZooKeeper (Debian: apt-get install libzookeeper-java)", err)
		}
		path = append(path, file)
	}
	return append([]string{java, "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", strings.Join(path, ":")}, args...), nil
}

// Shell runs commands in ZooKeeper's own client, zkCli.
func (e *Ensemble) Shell(commands string) error {
	args, err := e.java("org.apache.zookeeper.ZooKeeperMain", "-server", e.All[0].Addr)
	if err != nil {
		return err
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(commands + "\nquit\n")
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("zkCli: %w: %s", err, output)
	}
	return nil
}

func (s *Server) start(e *Ensemble) (err error) {
	s.server.Dir = s.dir
	s.server.Args, err = e.java("-Dzookeeper.forceSync=no", "-Dzookeeper.preAllocSize=1024",
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(s.dir, "zoo.cfg"))
	if err != nil {
		return err
	}
	return s.server.Start()
}

// Mode returns "leader" or "follower", and "" while the server does not serve.
func (s *Server) Mode() string {
	_, mode, _ := strings.Cut(s.Ask("srvr"), "\nMode: ")
	mode, _, _ = strings.Cut(mode, "\n")
	return mode
}

// Ask sends one of the commands of four letters ("srvr", "dump") and returns
// the answer, or "" if there is none.
func (s *Server) Ask(command string) string {
	conn, err := net.DialTimeout("tcp", s.Addr, 5*time.Second)
	if err != nil {
		return ""
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return ""
	}
	if _, err := io.WriteString(conn, command); err != nil {
		return ""
	}
	answer, _ := io.ReadAll(conn) // the server may reset after it has answered
	return string(answer)
}

// Kill ends the server as a crash would; what it had is kept. [Ensemble.Run]
// starts it again.
func (s *Server) Kill() { _ = s.server.Stop() }

// Freeze stops the server's process, as a machine that hangs; its connections
// stay. The returned function has it go on.
func (s *Server) Freeze() (thaw func(), err error) {
	if err := s.server.Signal(syscall.SIGSTOP); err != nil {
		return nil, err
	}
	return func() { _ = s.server.Signal(syscall.SIGCONT) }, nil // it may have ended
}
