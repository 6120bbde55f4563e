package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"holdfast"
	"holdfast/internal/client/clientconfig"
	"holdfast/internal/testkit/virtual"
)

// The client silently took a lock from the default server while the command held it on the engine.
func TestDialEnvRefusesTheDefaultServerBesideAnEngine(t *testing.T) {
	const engine = "postgres://ann:secret@db/shop"
	for name, c := range map[string]struct {
		server, engine string
		want           error
	}{
		"default server": {"", engine, holdfast.ErrInvalid},
		"chosen server":  {clientconfig.DefaultServer, engine, nil},
		"blank engine":   {"", " ", nil},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			setEnv(t, map[string]string{"SERVER": c.server})
			t.Setenv("HOLDFAST_ENGINE", c.engine)
			addr, dial := startService(t).addr, virtual.NetDialer(t)
			o := &Options{Clock: virtual.Clock(t), Dialer: func(ctx context.Context, network, to string) (net.Conn, error) {
				return dial(ctx, network, strings.Replace(to, clientconfig.DefaultServer, addr, 1))
			}}
			client, err := DialEnv(t.Context(), o)
			if err == nil {
				defer client.Close(t.Context())
			} else if !strings.Contains(err.Error(), "HOLDFAST_ENGINE") || strings.Contains(err.Error(), "secret") {
				t.Errorf("got %v, want the variable's name, and not its value", err)
			}
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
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
