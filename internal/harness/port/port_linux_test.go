package port

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// A server listens on its port, goes, and comes again. While it is away, nobody
// else gets the port, and who connects to it is refused.
func TestPortIsKeptForItsServer(t *testing.T) {
	addr := For(t)
	for range 3 {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		l.Close()
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("nobody listens, and Dial says %v", err)
		}
		nobodyGets(t, int(netip.MustParseAddrPort(addr).Port()))
	}
}

func TestPinReservesOnlyAnUnspecifiedPort(t *testing.T) {
	nobodyGets(t, int(netip.MustParseAddrPort(Pin(t, "127.0.0.1:0")).Port()))
	for _, addr := range []string{"", "127.0.0.1:7433"} {
		if got := Pin(t, addr); got != addr {
			t.Errorf("Pin(%q) = %q", addr, got)
		}
	}
}

// nobodyGets asks the kernel for any port, out of this one only.
func nobodyGets(t *testing.T, port int) {
	t.Helper()
	socket := func() int {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(fd) })
		return fd
	}
	loopback := [4]byte{127, 0, 0, 1}
	if err := unix.Bind(socket(), &unix.SockaddrInet4{Port: port, Addr: loopback}); !errors.Is(err, unix.EADDRINUSE) {
		t.Errorf("without SO_REUSEADDR the port is given away: %v", err)
	}
	only := func(fd int) bool {
		err := unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_LOCAL_PORT_RANGE, port<<16|port)
		if err != nil && !errors.Is(err, unix.ENOPROTOOPT) { // it came with Linux 6.3
			t.Fatal(err)
		}
		return err == nil
	}
	server := socket()
	if err := unix.SetsockoptInt(server, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		t.Fatal(err)
	}
	if only(server) {
		if err := unix.Bind(server, &unix.SockaddrInet4{Addr: loopback}); !errors.Is(err, unix.EADDRINUSE) {
			t.Errorf("a server that asks for any port gets it: %v", err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client := socket(); only(client) {
		to := &unix.SockaddrInet4{Port: l.Addr().(*net.TCPAddr).Port, Addr: loopback}
		if err := unix.Connect(client, to); !errors.Is(err, unix.EADDRNOTAVAIL) {
			t.Errorf("a client that asks for any port gets it: %v", err)
		}
	}
}

// All ports of one call differ, and are free again afterwards.
func TestPortsAreGivenBack(t *testing.T) {
	addrs, free, err := Reserve(50)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, addr := range addrs {
		seen[addr] = true
	}
	if len(seen) != 50 {
		t.Errorf("%d ports, want 50", len(seen))
	}
	free()
	free()
	for _, addr := range addrs { // some may be somebody else's already
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		at := netip.MustParseAddrPort(addr)
		if err = unix.Bind(fd, &unix.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()}); err == nil {
			return
		}
	}
	t.Error("all are still held")
}
