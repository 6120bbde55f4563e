package sockets

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"holdfast/internal/testkit/testwait"
)

func TestWatchFindsConnectionsOfDescendants(t *testing.T) {
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		listener, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		conn, err := net.Dial(network, listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		accepted, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		if network == "tcp" && !FromOwnUser(accepted) {
			t.Error("the connection is not this user's")
		}
		file, _ := conn.(interface{ File() (*os.File, error) }).File()
		defer file.Close()
		child := exec.Command("sleep", "1000")
		child.ExtraFiles = []*os.File{file}
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
		var looks []int
		Watch(ctx, func(c Connection) bool {
			if c.PID == child.Process.Pid && (c.Path == address || c.Remote.String() == listener.Addr().String()) && c.IsOpen() {
				if looks = append(looks, c.Look); len(looks) == 2 {
					cancel()
				}
			}
			return false
		})
		cancel()
		_ = child.Process.Kill()
		_ = child.Wait()
		if len(looks) != 2 {
			t.Errorf("%s: offered at the looks %v", network, looks)
		}
	}
}
