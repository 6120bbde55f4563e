// Package port reserves ports of the loopback for programs that must be told
// one, such as the servers that tests start.
//
// Whoever looks for a free port and lets go of it can lose it before its program
// listens, and again each time that the program is down. Its clients then talk
// to a stranger, perhaps to a server of the same kind. A reserved port is held
// by a socket that is bound to it and does not listen. Linux then gives it to
// nobody who asks for any port, and connects nobody from it; a program that asks
// for this one by number gets it, if it sets SO_REUSEADDR, as servers do. While
// none listens, connections are refused.
//
// It imports nothing of this module.
package port

import (
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
)

// Reserve reserves n ports and returns their addresses ("127.0.0.1:40123").
// They are reserved until free is called, or this process ends. On
// other systems than Linux they were free a moment ago, and nothing holds them.
func Reserve(n int) (addrs []string, free func(), err error) {
	var held []io.Closer
	free = sync.OnceFunc(func() {
		for _, h := range held {
			_ = h.Close()
		}
	})
	for range n {
		h, port, err := hold()
		if err != nil {
			free()
			return nil, nil, fmt.Errorf("a port of the loopback: %w", err)
		}
		held = append(held, h)
		addrs = append(addrs, net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	}
	return addrs, free, nil
}

// A T is what [For] needs of a test.
type T interface {
	Helper()
	Cleanup(func())
	Fatal(args ...any)
}

// For reserves a port until the test ends, and returns its address.
func For(t T) string {
	t.Helper()
	addrs, free, err := Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	return addrs[0]
}

// Pin returns a reserved address in place of "127.0.0.1:0", and any other unchanged. It
// is for servers that may stop while their clients are still connecting.
func Pin(t T, addr string) string {
	t.Helper()
	if addr == "127.0.0.1:0" {
		return For(t)
	}
	return addr
}
