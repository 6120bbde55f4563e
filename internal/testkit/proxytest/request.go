package proxytest

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A request is generated from a seed.
type request struct {
	method, path, query string
	header, trailer     http.Header
	body                []byte
	chunk               int // the chunk size; 0 sends Content-Length
	http2               bool
	mayRefuse           bool // a proxy cannot forward it unchanged
}

var (
	segments   = []string{"7", "a", "b.csv", "a%20b", "%7e", "%C3%a9", "é", "a|b", "{id}", `"q"`, "a+b", "x:y@z", "[1]", "a;v=1", "a%2Fb", "a%3Bb", "%252F", "..", ".", "", `a\b`, "a#b"}
	parameters = []string{"a=1", "a=2", "z", "", "f=state==draft;year==2019", "name=like.tmp%", "%zz", "q=a+b%20c", "k[]={1|2}", "é=ü", "u=/x?y", "=", "%26=%3d"}
	headers    = [][2]string{
		{"User-Agent", "one"}, {"User-Agent", "two"}, {"User-Agent", ""}, {"Accept-Encoding", "gzip"}, {"Authorization", "Bearer x"},
		{"Proxy-Authorization", "Bearer y"}, {"Cookie", "a=1; b=2"}, {"Cookie", "c"}, {"If-Match", `"v1"`}, {"X-Empty", ""}, {"X_under", "é\t1"},
		{"X-Many", "1, 2"}, {"X-Many", "3"}, {"Content-Type", "application/x-www-form-urlencoded"}, {"Content-Encoding", "gzip"},
		{"Forwarded", "for=192.0.2.1"}, {"Te", "trailers"}, {"Idempotency-Key", "k"}, {"Range", "bytes=0-1"}, {"X-Long", strings.Repeat("x", 5000)},
	}
)

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func newRequest(seed uint64, token string) *request {
	rng := rand.New(rand.NewPCG(seed, 0))
	r := &request{
		method: pick(rng, "GET", "HEAD", "OPTIONS", "POST", "POST", "PUT", "PATCH", "DELETE", "PURGE"),
		path:   pick(rng, "/invoices", "/invoices", "/prices", "/"),
		header: http.Header{"Fencing-Token": {token}},
	}
	for range rng.IntN(4) {
		r.path += "/" + pick(rng, segments...)
	}
	for i := range rng.IntN(4) {
		r.query += []string{"?", "&"}[min(i, 1)] + pick(rng, parameters...)
	}
	if r.method == "OPTIONS" && rng.IntN(4) == 0 {
		r.path, r.query = "*", ""
	}
	for range rng.IntN(8) {
		h := pick(rng, headers...)
		r.header.Add(h[0], h[1])
	}
	r.mayRefuse = strings.HasPrefix(r.path, "//") || strings.Contains(r.path, "#")
	r.http2 = !r.mayRefuse && rng.IntN(3) == 0
	if !r.http2 && rng.IntN(10) == 0 {
		r.header.Set("Connection", "keep-alive, if-match")
		r.mayRefuse = r.mayRefuse || r.header["If-Match"] != nil
	}
	if r.method != "HEAD" {
		r.header.Set("X-Respond", pick(rng, "progress", "progress", "echo", "trailer", "redirect", "hints", "empty"))
		r.addBody(rng)
	}
	return r
}

func (r *request) addBody(rng *rand.Rand) {
	const readAhead = 256 << 10
	r.body = make([]byte, pick(rng, 0, 0, 1, rng.IntN(100), rng.IntN(9000), readAhead-1+rng.IntN(3), readAhead+rng.IntN(4*readAhead)))
	_, _ = rand.NewChaCha8([32]byte{byte(rng.Uint32())}).Read(r.body)
	r.chunk = pick(rng, 0, 0, 1000, 70000)
	if (r.chunk > 0 && !r.http2 || r.http2 && len(r.body) > 0) && rng.IntN(2) == 0 {
		r.trailer = http.Header{"X-Sum": {"1", "2"}}
		if !r.http2 && rng.IntN(2) == 0 {
			r.header.Set("Trailer", "X-Sum")
		}
	}
	if !r.http2 && len(r.body) > 0 && rng.IntN(5) == 0 {
		r.header.Set("Expect", "100-continue")
	}
}

// encode returns the request as HTTP/1.1. Go's client would normalize it.
func (r *request) encode() []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %s%s HTTP/1.1\r\nHost: shop.test\r\n", r.method, r.path, r.query)
	_ = r.header.Write(&b)
	if r.chunk == 0 {
		fmt.Fprintf(&b, "Content-Length: %d\r\n\r\n%s", len(r.body), r.body)
		return b.Bytes()
	}
	b.WriteString("Transfer-Encoding: chunked\r\n\r\n")
	for chunk := range slices.Chunk(r.body, r.chunk) {
		fmt.Fprintf(&b, "%x\r\n%s\r\n", len(chunk), chunk)
	}
	b.WriteString("0\r\n")
	_ = r.trailer.Write(&b)
	b.WriteString("\r\n")
	return b.Bytes()
}

// send sends the request on a new connection and returns the final response.
func (r *request) send(addr string) (message, error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return message{}, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	roundTrip := r.overHTTP1
	if r.http2 {
		roundTrip = r.overHTTP2
	}
	resp, err := roundTrip(conn)
	if err != nil {
		return message{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return newMessage(strconv.Itoa(resp.StatusCode), resp.Header, resp.Trailer, body, err), nil
}

func (r *request) overHTTP1(conn net.Conn) (*http.Response, error) {
	go func() { _, _ = conn.Write(r.encode()) }() // a refusal may cut it short
	for in := bufio.NewReader(conn); ; {
		resp, err := http.ReadResponse(in, &http.Request{Method: r.method})
		if err != nil || resp.StatusCode >= http.StatusOK {
			return resp, err
		}
	}
}

func (r *request) overHTTP2(conn net.Conn) (*http.Response, error) {
	req, err := http.NewRequest(r.method, "http://shop.test", bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	req.URL.Opaque, req.Header, req.Trailer = r.path+r.query, r.header, r.trailer
	if r.chunk > 0 && len(r.body) > 0 {
		req.ContentLength = -1
	}
	transport := &http.Transport{
		Protocols: new(http.Protocols), DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	return transport.RoundTrip(req)
}
