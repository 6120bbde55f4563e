//go:build integration

package foreign

import (
	"context"
	"crypto/tls"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/engine/redislock"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/dnstest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/tlstest"
)

func wantBusy(t *testing.T, url string) {
	t.Helper()
	l, err := openURL(t, url, &holdfast.Options{TTL: time.Minute, OpenTimeout: time.Minute})
	check(t, err)
	if _, err := l.TryAcquire(t.Context(), "a"); !errors.Is(err, holdfast.ErrBusy) {
		t.Errorf("%s: %v, want a busy lock", url, err)
	}
}

func TestRedisParametersSelectTheKey(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(testutil.MemoryDir(t), "r.sock")
	s := redistest.Start(t, "--unixsocket", socket)
	s.Must("SET a other")
	s.Must("MOVE a 2")
	for _, base := range []string{"redis://" + s.Addr, "unix://" + socket} {
		wantBusy(t, base+"?db=2&prefix=&protocol=2")
		check(t, lockOnce(t, base+"?db=2&protocol=3"))
		check(t, lockOnce(t, base+"?prefix="))
	}
}

func TestSentinelCredentials(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t)
	primary.Must("ACL SETUSER app on >pw ~* +@all")
	primary.Must("ACL SETUSER default >pw -@all") // a login without the user would lose its rights
	for users, query := range map[string]string{
		"default nopass":                       "",
		"default >pw":                          "",
		"app on >pw &* +@all,default off":      "",
		"app on >pw &* +@all,default >other":   "",
		"app on >pw &* +@all,default -@all":    "",
		"default >other":                       "?sentinel_password=other",
		"watch on >other &* +@all,default off": "?sentinel_username=watch&sentinel_password=other",
	} {
		sentinel := redistest.StartSentinel(t)
		sentinel.Must("SENTINEL MONITOR main " + primary.HostAndPort() + " 1")
		for user := range strings.SplitSeq(users, ",") {
			sentinel.Must("ACL SETUSER " + user)
		}
		url := "redis+sentinel://app:pw@" + sentinel.Addr + "/main"
		if err := lockOnce(t, url+query); err != nil {
			t.Errorf("%s: %v", users, err)
		}
		if query != "" {
			wantRefusal(t, url, holdfast.ErrDenied, "WRONGPASS")
		}
	}
}

func TestRedisClusterAddresses(t *testing.T) {
	t.Parallel()
	c := redistest.System.StartCluster(t, 3)
	c.Must("ACL SETUSER noinfo on >pw ~* +@all -info")
	c.Must("ACL SETUSER noslots on >pw ~* +@all -cluster")
	var hosts []string
	for _, node := range c.Nodes {
		hosts = append(hosts, node.Addr)
		check(t, lockOnce(t, "redis://"+node.Addr))
		check(t, lockOnce(t, "redis://noinfo:pw@"+node.Addr))
	}
	check(t, lockOnce(t, "redis://"+port.For(t)+"?addr="+hosts[0]))
	for _, login := range []string{"", "noinfo:pw@", "noslots:pw@"} {
		wantRefusal(t, "redlock://"+login+strings.Join(hosts, ","), holdfast.ErrInvalid, "same cluster")
	}
	other := redistest.System.StartCluster(t, 1).Nodes[0].Addr
	check(t, lockOnce(t, "redlock://"+hosts[0]+","+other+","+port.For(t)))
}

// The nodes announce IP addresses, and their certificate has only the name.
func TestRedisClusterOverTLS(t *testing.T) {
	t.Parallel()
	ca, name := tlstest.NewCA(t, "ours"), dnstest.New(t, "127.0.0.1").Host
	cert, key, root := ca.Write(t.TempDir(), "redis", tlstest.Certificate{DNSNames: []string{name}})
	var ports []string
	c := redistest.System.StartClusterWith(t, 2, func() []string {
		_, number, _ := strings.Cut(port.For(t), ":")
		ports = append(ports, number)
		return []string{"--tls-port", number, "--tls-cluster", "yes", "--tls-auth-clients", "no",
			"--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", root}
	})
	number := ports[1-c.Shard("holdfast:lock:a")]
	seed := name + ":" + number
	_, err := take(t, "rediss://"+seed+"?ssl_cert_reqs=required", ca)
	check(t, err)
	check(t, lockOnce(t, "rediss://"+seed+"?ssl_ca_certs="+root))
	check(t, lockOnce(t, "rediss://"+seed+"?ssl_cert_reqs=none"))
	check(t, lockOnce(t, "rediss://127.0.0.1:"+number+"?ssl_check_hostname=false&ssl_ca_certs="+root))
	for _, rest := range []string{seed, seed + "?ssl_check_hostname=false", "127.0.0.1:" + number + "?ssl_ca_certs=" + root} {
		s := testutil.Must(Parse("rediss://"+rest, nil))(t)
		if _, err := s.dial.openFrom(t.Context(), "tcp", "127.0.0.1:"+ports[0], s.dial.hosts[0]); err == nil || !strings.Contains(err.Error(), "x509") {
			t.Errorf("%s: %v, want a refused certificate", rest, err)
		}
	}

	client := redis.NewClient(&redis.Options{Addr: seed, TLSConfig: &tls.Config{RootCAs: ca.Pool()}})
	defer client.Close()
	l := testutil.Must(redislock.New(client, nil))(t)
	defer lockertest.Close(l)
	check(t, l.Run(t.Context(), "a", func(context.Context, *holdfast.Hold) error { return nil }))
}
