//go:build integration

package compat

import (
	"context"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// TestUpgradeToEtcdAPI replaces three members one by one, each with an etcd port.
func TestUpgradeToEtcdAPI(t *testing.T) {
	ctx, released, current := t.Context(), releases[0].binary(t), testbin.Holdfast(t)
	c := startMembers(t, released, false)
	members, servers := c.Nodes, c.Endpoints()
	var clients []*clientv3.Client
	for i, m := range members {
		run(t, nil, released, "run", "lock", "--server", servers, "--", "true")
		check(t, m.StopWith(syscall.SIGTERM))
		m.Command[0] = current
		m.Flags = append(m.Flags, "--etcd-listen", m.Etcd)
		check(t, m.Start())
		check(t, m.Await("the etcd port", func() bool { return strings.Contains(m.Output(), "etcd API on") }))
		client := must(clientv3.New(clientv3.Config{Endpoints: []string{m.Etcd}, Logger: zap.NewNop()}))(t)
		defer client.Close()
		if clients = append(clients, client); i == len(members)-1 {
			break
		}
		if _, err := client.Put(ctx, "key", ""); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "upgraded") {
			t.Fatalf("a write beside a released member: %v", err)
		}
	}
	for i, client := range clients {
		testwait.Until(t, "all URLs in the member list", func() bool {
			list, err := client.MemberList(ctx)
			return err == nil && len(list.Members[0].ClientURLs)+len(list.Members[1].ClientURLs)+len(list.Members[2].ClientURLs) == 3
		})
		must(client.Put(ctx, "key", "", clientv3.WithLease(must(client.Grant(ctx, 600))(t).ID)))(t)
		if got := must(clients[0].Get(ctx, "key"))(t).Kvs[0].Version; got != int64(i+1) {
			t.Errorf("the key has version %d after %d writes", got, i+1)
		}
	}
	run(t, nil, current, "cluster", "status", "--hash", "--server", servers)
}

// upgradeWithKeys replaces three members one by one under a policy, a lease and a watch
// that the release started. In every mix of versions, each member leads and each takes
// a write.
func upgradeWithKeys(t *testing.T, released, current string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := startMembers(t, released, true)
	members, servers, dir := c.Nodes, c.Endpoints(), t.TempDir()
	endpoints := c.Each(func(n *localcluster.Node) string { return n.Etcd })
	writeFiles(t, dir, map[string]string{"policy": policyFile, "token": opsToken})
	for _, m := range members {
		check(t, m.Await("the etcd port", func() bool { return strings.Contains(m.Output(), "etcd API on") }))
	}
	run(t, nil, released, "auth", "apply", filepath.Join(dir, "policy"), "--server", servers)
	operator := must(cluster.Dial(ctx, servers, &cluster.Options{AuthToken: opsToken, OpenTimeout: time.Minute}))(t)
	defer operator.Close(ctx)
	team := dialEtcd(t, teamToken, endpoints...)
	lease := must(team.Grant(ctx, 600))(t).ID
	first := must(team.Put(ctx, "team/key", "", clientv3.WithLease(lease)))(t).Header.Revision
	events := team.Watch(ctx, "team/key", clientv3.WithRev(first+1))
	for _, m := range members {
		check(t, m.StopWith(syscall.SIGTERM))
		m.Command[0] = current
		check(t, m.Start())
		for _, leader := range members {
			check(t, m.Await("a leadership transfer", func() bool {
				_, err := operator.TransferLeadership(ctx, leader.Name, 0, "test")
				return err == nil
			}))
			for _, endpoint := range endpoints {
				through := dialEtcd(t, teamToken, endpoint)
				check(t, m.Await("a renewal", func() bool {
					_, err := through.KeepAliveOnce(ctx, lease)
					return err == nil
				}))
				written := must(through.Put(ctx, "team/key", endpoint, clientv3.WithLease(lease)))(t).Header.Revision
				if got := <-events; len(got.Events) != 1 || got.Events[0].Kv.ModRevision != written {
					t.Fatalf("the watch got %+v (%v), want revision %d", got.Events, got.Err(), written)
				}
				if _, err := through.Put(ctx, "other", ""); err == nil {
					t.Fatalf("%s allowed a write that the policy denies", endpoint)
				}
				check(t, through.Close())
			}
		}
		run(t, nil, current, "cluster", "status", "--hash", "--server", servers, "--auth-token-file", filepath.Join(dir, "token"))
	}
	run(t, nil, released, "backup", filepath.Join(dir, "backup"), "--server", servers, "--auth-token-file", filepath.Join(dir, "token"))
}
