package gateopen

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/gate/httpgate"
)

// MaxSocketPath is the longest path of a Unix socket, on Linux.
const MaxSocketPath = 107

// ControlSocket is where operators reach the proxy that has path as --marks or as
// --control.
func ControlSocket(path string) string {
	if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeSocket != 0 {
		return path
	}
	return path + ".control"
}

// ControlTransport goes to the socket of the proxy, whatever the URL.
func ControlTransport(marks string) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "unix", ControlSocket(marks))
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED) {
			return nil, errors.New("no proxy runs with these marks: start it, with 'holdfast gate http'")
		}
		return conn, err
	}}
}

// OpenHTTP finds the proxy that runs with the marks at p.at.
func OpenHTTP(ctx context.Context, p Config) (Gate, func(), error) {
	if _, err := os.Stat(p.Place); err != nil {
		return nil, nil, err
	}
	transport := ControlTransport(p.Place)
	g, err := httpgate.NewRemote(httpgate.RemoteConfig{URL: "http://gate", Lock: p.Lock, Name: "http", Sign: p.Sign, Client: &http.Client{Transport: transport}, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, err
	}
	if _, err := g.Show(ctx); err != nil {
		transport.CloseIdleConnections()
		if errors.Is(err, httpgate.ErrNoGate) {
			err = fmt.Errorf("%w at %s", errNoGate, p.Place)
		}
		return nil, nil, err
	}
	return g, transport.CloseIdleConnections, nil
}
