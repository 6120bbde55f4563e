package systems

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-zookeeper/zk"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// DebianZooKeeper is the class path of Debian's ZooKeeper.
const DebianZooKeeper = "/usr/share/java/zookeeper.jar:/usr/share/java/zookeeper-jute.jar:/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-simple.jar" +
	// TLS needs these, which the manifest omits.
	":/usr/share/java/netty-codec.jar:/usr/share/java/netty-resolver.jar:/usr/share/java/netty-transport-native-unix-common.jar"

// ZooKeeper runs ZooKeeper with the timing of its sample configuration and the
// JVM's defaults. It does not support delayed links.
type ZooKeeper struct{ ClassPath string }

// Command implements [localcluster.Server].
func (z ZooKeeper) Command(c *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	config := []string{
		"tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0", "admin.enableServer=false",
		"dataDir=" + n.Dir,
	}
	if err := os.Mkdir(n.Dir, 0o700); err != nil {
		return nil, err
	}
	listen, err := zooKeeperListeners(c, n)
	if err != nil {
		return nil, err
	}
	config = append(config, listen...)
	for i, member := range c.Nodes {
		config = append(config, fmt.Sprintf("server.%d=%s:%s", i+1, member.Peer, portOf(member.Etcd)))
	}
	file := filepath.Join(n.Dir, "zoo.cfg")
	err = errors.Join(
		os.WriteFile(filepath.Join(n.Dir, "myid"), fmt.Append(nil, slices.Index(c.Nodes, n)+1), 0o600),
		os.WriteFile(file, []byte(strings.Join(config, "\n")), 0o600),
	)
	return []string{
		"java", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", z.ClassPath,
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", file,
	}, err
}

// zooKeeperListeners returns the settings of a node's client port and of its TLS.
func zooKeeperListeners(c *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	if !c.TLS {
		return []string{"clientPortAddress=127.0.0.1", "clientPort=" + portOf(n.Client)}, nil
	}
	config := []string{
		"secureClientPortAddress=127.0.0.1", "secureClientPort=" + portOf(n.Client), "sslQuorum=true",
		"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory", // the default has no TLS
	}
	keyStore := filepath.Join(n.Dir, "keystore.pem")
	for _, prefix := range []string{"ssl.", "ssl.quorum."} {
		config = append(config, prefix+"keyStore.location="+keyStore, prefix+"trustStore.location="+c.CA.CertFile(), prefix+"clientAuth=need")
	}
	key, keyErr := os.ReadFile(n.KeyFile)
	cert, certErr := os.ReadFile(n.CertFile)
	if err := errors.Join(keyErr, certErr); err != nil {
		return nil, err
	}
	return config, os.WriteFile(keyStore, slices.Concat(key, cert), 0o600)
}

func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// exchange sends a request and reads until the server closes the connection. It uses TLS
// unless config is nil.
func exchange(ctx context.Context, config *tls.Config, addr, request string) (string, error) {
	dial := new(net.Dialer).DialContext
	if config != nil {
		dial = (&tls.Dialer{Config: config}).DialContext
	}
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.WriteString(conn, request); err != nil {
		return "", err
	}
	response, _ := io.ReadAll(conn) // the server may reset the connection after responding
	return string(response), nil
}

// Status implements [localcluster.Server].
func (ZooKeeper) Status(ctx context.Context, c *localcluster.Cluster, n *localcluster.Node) (*localcluster.Status, error) {
	text, err := exchange(ctx, c.ClientTLS, n.Client, "srvr")
	return &localcluster.Status{Role: Role(strings.Contains(text, "Mode: leader")), Ready: strings.Contains(text, "Mode: ")}, err
}

// DialZooKeeper connects to a random node, as the client does by default. Locks
// use the standard recipe with sequential ephemeral nodes. It does not support TLS.
func DialZooKeeper(_ context.Context, c *testbed.Cluster) (Client, error) {
	conn, _, err := zk.Connect(c.Each(clientAddr), sessionTTL, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		return nil, err
	}
	return zkClient{conn}, nil
}

type zkClient struct{ *zk.Conn }

// NewSession implements [Client]. The library takes no contexts, so only closing
// the client interrupts a call.
func (c zkClient) NewSession(context.Context) (Session, error) {
	acl := zk.WorldACL(zk.PermAll)
	return sharedSession(func(_ context.Context, name string) (Lock, error) {
		l := zk.NewLock(c.Conn, "/"+name, acl)
		return zkLock{l}, l.Lock()
	}), nil
}

type zkLock struct{ lock *zk.Lock }

// Release implements [Lock].
func (l zkLock) Release(context.Context) error { return l.lock.Unlock() }
