//go:build integration

package redislock_test

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"testing"

	"github.com/redis/go-redis/v9"

	"holdfast/internal/testkit/redistest"
)

// startProxy hides real servers behind one address. It sends each command to the server of its first key.
func startProxy(t *testing.T, serverOf func(key string) *redis.Client) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { listener.Close() })
	serve := func(conn net.Conn) {
		defer conn.Close()
		reader := bufio.NewReader(conn)
		for args := readCommand(reader); len(args) > 0; args = readCommand(reader) {
			var reply any = errors.New("ERR unknown command")
			switch args[0] {
			case "ping":
				reply = "PONG"
			case "del":
				reply = serverOf(args[1].(string)).Do(t.Context(), args...)
			case "eval":
				reply = serverOf(args[3].(string)).Do(t.Context(), args...)
			}
			fmt.Fprint(conn, encode(reply))
		}
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serve(conn)
		}
	}()
	return listener.Addr().String()
}

func readCommand(reader *bufio.Reader) (args []any) {
	var count, size int
	if _, err := fmt.Fscanf(reader, "*%d\r\n", &count); err != nil {
		return nil
	}
	for range count {
		if _, err := fmt.Fscanf(reader, "$%d\r\n", &size); err != nil {
			return nil
		}
		word := make([]byte, size+2)
		if _, err := io.ReadFull(reader, word); err != nil {
			return nil
		}
		args = append(args, string(word[:size]))
	}
	return args
}

func encode(reply any) string {
	switch reply := reply.(type) {
	case *redis.Cmd:
		if reply.Err() != nil {
			return encode(reply.Err())
		}
		return encode(reply.Val())
	case int64:
		return fmt.Sprintf(":%d\r\n", reply)
	case string:
		return fmt.Sprintf("$%d\r\n%s\r\n", len(reply), reply)
	case []any:
		text := fmt.Sprintf("*%d\r\n", len(reply))
		for _, element := range reply {
			text += encode(element)
		}
		return text
	}
	return fmt.Sprintf("-%v\r\n", reply)
}

// startClusterProxy starts a proxy that answers CROSSSLOT.
func startClusterProxy(t *testing.T, c *redistest.Cluster) string {
	cluster := setup{addr: c.Nodes[0].Addr, clusterClient: true}.client(t).(*redis.ClusterClient)
	must(cluster.MasterForKey(t.Context(), "a"))(t)
	return startProxy(t, func(key string) *redis.Client {
		primary, _ := cluster.MasterForKey(t.Context(), key) // the slots are loaded
		return primary
	})
}

func TestProxiesThatHideTheirShards(t *testing.T) {
	t.Parallel()
	c := redistest.System.StartCluster(t, 3)
	holdRenewAndClose(t, setup{addr: startClusterProxy(t, c)}, c.Nodes...)

	a, b := redistest.Start(t), redistest.Start(t)
	clients := []redis.UniversalClient{setup{addr: a.Addr}.client(t), setup{addr: b.Addr}.client(t)}
	withoutSlots := startProxy(t, func(key string) *redis.Client { return clients[crc32.ChecksumIEEE([]byte(key))%2].(*redis.Client) })
	holdRenewAndClose(t, setup{addr: withoutSlots}, a, b)
}
