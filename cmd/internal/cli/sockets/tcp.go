// Package sockets reads the Linux kernel's tables of sockets. On other systems it finds none.
package sockets

import (
	"bufio"
	"encoding/binary"
	"io"
	"iter"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"strings"
)

// Known says whether the kernel tells who owns a socket.
const Known = runtime.GOOS == "linux"

// A TCP is an established TCP socket of this network namespace.
type TCP struct {
	Local, Remote netip.AddrPort
	UID, Inode    string
}

// Established lists the TCP sockets. It can skip one while others open or close.
func Established() iter.Seq[TCP] {
	return func(yield func(TCP) bool) {
		for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
			f, err := os.Open(path)
			if err != nil {
				continue
			}
			more := readTable(f, yield)
			f.Close()
			if !more {
				return
			}
		}
	}
}

func readTable(table io.Reader, yield func(TCP) bool) (more bool) {
	const established = "01" // a socket that has been closed is listed as root's
	for lines := bufio.NewScanner(table); lines.Scan(); {
		f := strings.Fields(lines.Text())
		if len(f) > 9 && f[3] == established && !yield(TCP{parseAddress(f[1]), parseAddress(f[2]), f[7], f[9]}) {
			return false
		}
	}
	return true
}

func parseAddress(text string) netip.AddrPort {
	words, hexPort, _ := strings.Cut(text, ":")
	var bytes []byte
	for ; len(words) >= 8; words = words[8:] {
		word, _ := strconv.ParseUint(words[:8], 16, 32)
		bytes = binary.NativeEndian.AppendUint32(bytes, uint32(word))
	}
	ip, _ := netip.AddrFromSlice(bytes)
	port, _ := strconv.ParseUint(hexPort, 16, 16)
	return netip.AddrPortFrom(ip.Unmap(), uint16(port)) // Java reaches IPv4 addresses from IPv6 sockets
}

// FromOwnUser reports whether the other end of a loopback connection is known to belong to
// this process's user.
func FromOwnUser(conn net.Conn) bool { return peerOf(conn).UID == strconv.Itoa(os.Geteuid()) }

// FromDescendant reports whether the other end of a loopback connection is known to belong to
// a descendant of this process.
func FromDescendant(conn net.Conn) bool { return Connection{TCP: peerOf(conn)}.IsOpen() }

func peerOf(conn net.Conn) TCP {
	peer, own := conn.RemoteAddr().String(), conn.LocalAddr().String()
	for range 3 {
		for s := range Established() {
			if s.Local.String() == peer && s.Remote.String() == own {
				return s
			}
		}
	}
	return TCP{}
}
