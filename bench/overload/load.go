package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"holdfast/wire/holdfastv1/holdfastv1connect"
)

// load is the state of a load generator. It runs in its own process, so that it
// cannot delay the goroutines of the holders.
type load struct {
	addr                    string
	conns                   []net.Conn
	served, refused, failed atomic.Int64
}

// loads start the i-th client of each scenario.
var loads = map[string]func(l *load, i int) error{
	"readers": func(l *load, i int) error {
		go l.read(&http.Client{Transport: &http.Transport{DisableCompression: i%2 == 0}})
		return nil
	},
	"watches": func(l *load, _ int) error {
		return l.send("GET /v1/watch?after_revision=5 HTTP/1.1\r\nHost: localhost\r\n\r\n")
	},
	"pauses": func(l *load, i int) error {
		const halfSent = "POST " + holdfastv1connect.LockServiceKeepAliveProcedure + " HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 99\r\n\r\n{"
		if i == 0 {
			return errors.Join(l.send(halfSent), l.send(idleStream()))
		}
		return l.send(idleStream())
	},
}

// generate prints one line when the clients have started, and a summary when its
// standard input ends.
func generate(start func(*load, int) error, addr string, n int) error {
	l := &load{addr: addr}
	for i := range n {
		if err := start(l, i); err != nil {
			return err
		}
	}
	fmt.Println("started")
	_, err := io.Copy(io.Discard, os.Stdin)
	if len(l.conns) > 0 {
		fmt.Printf("%d connections never read\n", len(l.conns))
	} else {
		fmt.Printf("%d pages served, %d refused as overloaded, %d failed\n", l.served.Load(), l.refused.Load(), l.failed.Load())
	}
	return err
}

// read lists all values in a loop, without backing off.
func (l *load) read(c *http.Client) {
	for {
		res, err := c.Post("http://"+l.addr+holdfastv1connect.LockServiceListLocksProcedure, "application/json", strings.NewReader(`{"pageSize":1000}`))
		if err == nil {
			_, err = io.Copy(io.Discard, res.Body)
			res.Body.Close()
		}
		switch {
		case err == nil && res.StatusCode == http.StatusOK:
			l.served.Add(1)
		case err == nil && res.StatusCode == http.StatusTooManyRequests:
			l.refused.Add(1)
		default:
			l.failed.Add(1)
		}
	}
}

// send writes to a new connection, and leaves it open.
func (l *load) send(request string) error {
	c, err := net.Dial("tcp", l.addr)
	if err == nil {
		l.conns = append(l.conns, c)
		_, err = io.WriteString(c, request)
	}
	return err
}

// idleStream returns the HTTP/2 bytes that open a session stream: the preface, an
// empty SETTINGS frame, and a HEADERS frame of literals. Real clients would take
// more CPU and memory than the server under test.
func idleStream() string {
	block := ""
	for _, h := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":authority", "localhost"},
		{":path", holdfastv1connect.LockServiceSessionProcedure}, {"content-type", "application/grpc"},
	} {
		block += fmt.Sprintf("\x00%c%s%c%s", len(h[0]), h[0], len(h[1]), h[1])
	}
	settings, headers := []byte{0, 0, 0, 4, 0, 0, 0, 0, 0}, []byte{0, 0, byte(len(block)), 1, 4, 0, 0, 0, 1}
	return "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + string(settings) + string(headers) + block
}
