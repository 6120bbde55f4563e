package pgrelay

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
)

// knowsPeers says whether the kernel tells which user owns a TCP socket.
const knowsPeers = runtime.GOOS == "linux"

// fromOwnUser reports whether the other end of a loopback connection is known to belong to
// this process's user.
func fromOwnUser(conn net.Conn) bool {
	peer, relay := conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)
	// A table that changes while it is read can skip an entry.
	for range 3 {
		// Java connects to an IPv4 address from an IPv6 socket.
		for _, table := range []struct {
			path string
			form func(net.IP) net.IP
		}{{"/proc/net/tcp", net.IP.To4}, {"/proc/net/tcp6", net.IP.To16}} {
			f, err := os.Open(table.path)
			if err != nil {
				continue
			}
			uid := socketOwner(f, tableAddress(table.form(peer.IP), peer.Port), tableAddress(table.form(relay.IP), relay.Port))
			f.Close()
			if uid != "" {
				return uid == strconv.Itoa(os.Geteuid())
			}
		}
	}
	return false
}

// socketOwner returns the user ID of a socket in one of the kernel's tables, or "".
func socketOwner(table io.Reader, local, remote string) string {
	// A socket that has been closed is listed as root's.
	const established = "01"
	for lines := bufio.NewScanner(table); lines.Scan(); {
		f := strings.Fields(lines.Text())
		if len(f) > 7 && f[1] == local && f[2] == remote && f[3] == established {
			return f[7]
		}
	}
	return ""
}

func tableAddress(ip net.IP, port int) string {
	var text []byte
	for ; len(ip) > 0; ip = ip[4:] {
		text = fmt.Appendf(text, "%08X", binary.NativeEndian.Uint32(ip))
	}
	return fmt.Sprintf("%s:%04X", text, port)
}
