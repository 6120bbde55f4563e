package cluster

import (
	"context"
	"errors"
	"log"
	"net"
	"strings"
	"syscall"
	"testing"

	"holdfast"
	"holdfast/driver"
	"holdfast/internal/client/clientconfig"
	"holdfast/internal/testkit/virtual"
)

// The client silently took a lock from the default server while the command held it on the engine.
func TestDialEnvWarnsOfAnIgnoredEngine(t *testing.T) {
	const engine = "postgres://ann:secret@db/shop"
	for name, c := range map[string]struct {
		server, engine string
		mentions       int
	}{
		"default server": {"", engine, 1},
		"chosen server":  {clientconfig.DefaultServer, engine, 0},
		"blank engine":   {"", " ", 0},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			setEnv(t, map[string]string{"SERVER": c.server})
			t.Setenv("HOLDFAST_ENGINE", c.engine)
			check := func(text string) {
				t.Helper()
				if strings.Count(text, "HOLDFAST_ENGINE") != c.mentions || strings.Contains(text, "secret") {
					t.Errorf("got %q, want the variable's name %d times, and not its value", text, c.mentions)
				}
			}
			var logged strings.Builder
			defer log.SetOutput(log.Writer())
			log.SetOutput(&logged)

			addr, dial := startService(t).addr, virtual.NetDialer(t)
			o := &Options{Clock: virtual.Clock(t), Dialer: func(ctx context.Context, network, to string) (net.Conn, error) {
				return dial(ctx, network, strings.Replace(to, clientconfig.DefaultServer, addr, 1))
			}}
			client := must[*Client](t)(DialEnv(t.Context(), o))
			defer client.Close(t.Context())
			must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), "a", holdfast.UntilClose()))
			if _, err := newClient(t, addr, nil).Locker().TryAcquire(t.Context(), "a"); !errors.Is(err, holdfast.ErrBusy) {
				t.Errorf("the lock is not on the default server: %v", err)
			}
			check(logged.String())

			o.Dialer = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
			_, err := DialEnv(t.Context(), o)
			if _, ok := err.(*driver.Error); !ok || !errors.Is(err, holdfast.ErrUnavailable) {
				t.Fatalf("got %#v, want an unavailable service", err)
			}
			check(err.Error())
		})
	}
}

func TestDatabaseAddressIsRefusedWithoutItsPassword(t *testing.T) {
	o := &Options{Dialer: func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }}
	for _, address := range []string{
		"postgres://ann:secret@db/shop",
		"postgresql+psycopg://ann:secret,secret@db/shop",
		"jdbc:postgresql://db/shop?password=secret",
		"host=db password=secret",
		"redis://:secret;secret@db:1",
	} {
		setEnv(t, map[string]string{"SERVER": address})
		_, direct := Dial(t.Context(), address, o)
		_, fromEnv := DialEnv(t.Context(), o)
		for _, err := range []error{direct, fromEnv} {
			if !errors.Is(err, holdfast.ErrInvalid) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v", address, err)
			}
		}
	}
}
