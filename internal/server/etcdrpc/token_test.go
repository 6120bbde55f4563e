package etcdrpc_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/engine/cluster"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/virtual"
)

func TestKeyToken(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx, cfg := t.Context(), config(t)
		cfg.SequencerKeys = []string{filepath.Join(t.TempDir(), "key.pem")}
		der := must(x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))))(t)
		check(t, os.WriteFile(cfg.SequencerKeys[0], pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
		m := connect(t, servertest.Start(t, cfg))
		native := must(cluster.Dial(ctx, m.server.Addr(), &cluster.Options{Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)}))(t)
		defer lockertest.Close(native)
		for i := range 2 {
			must(m.Put(ctx, fmt.Sprint("q/", i), "v", clientv3.WithLease(clientv3.LeaseID(m.lease(t)))))(t)
		}
		waiter := m.lease(t)
		waiterKey := fmt.Sprintf("q/%x", waiter)
		must(m.Put(ctx, waiterKey, "v", clientv3.WithLease(clientv3.LeaseID(waiter))))(t)
		queue := cluster.KeyTokenOptions{Prefix: "q/"}
		for _, c := range []struct {
			key     string
			options cluster.KeyTokenOptions
			want    driver.Kind
		}{
			{waiterKey, cluster.KeyTokenOptions{Lease: waiter}, driver.NotHeld}, {waiterKey, cluster.KeyTokenOptions{Value: "v"}, driver.NotHeld},
			{"q/1", queue, driver.NotHeld}, {"q/2", queue, driver.NotHeld}, {"q/0", cluster.KeyTokenOptions{Value: "other"}, driver.NotHeld},
			{"q/0", cluster.KeyTokenOptions{}, driver.Invalid}, {"r/0", queue, driver.Invalid}, {"\xff", cluster.KeyTokenOptions{Lease: 1}, driver.Invalid},
		} {
			if _, err := native.KeyToken(ctx, c.key, c.options); driver.KindOf(err) != c.want {
				t.Errorf("%q %+v: got %v, want %v", c.key, c.options, err, c.want)
			}
		}
		expect := func(text string, want cluster.TokenState) {
			t.Helper()
			if got := must(native.CheckToken(ctx, text))(t); got.State != want || want == cluster.TokenCurrent && got.Holder.Token != got.Token {
				t.Errorf("%s is %+v, want %s", text, got, want)
			}
		}
		first, signed := must(native.KeyToken(ctx, "q/0", queue))(t), must(native.KeySequencer(ctx, "q/0", queue, "shop"))(t)
		expect(first.String(), cluster.TokenCurrent)
		expect(signed, cluster.TokenCurrent)
		expect(must(native.KeyToken(ctx, "q/0", cluster.KeyTokenOptions{Value: "v"}))(t).String(), cluster.TokenCurrent)
		must(m.Delete(ctx, "q/0"))(t)
		expect(signed, cluster.TokenEnded)
		second := must(native.KeyToken(ctx, "q/1", queue))(t)
		if order, ok := second.Compare(first); !ok || order <= 0 || second.Lock != "queue:q/" {
			t.Errorf("token %s does not follow %s", second, first)
		}
		if must(native.Locker().Acquire(ctx, second.Lock))(t).Token().Domain == second.Domain {
			t.Error("keys and native locks share a domain")
		}
		second.Number += 100
		expect(second.String(), cluster.TokenForeign)
	})
}
