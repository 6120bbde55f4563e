// Package s3test provides in-memory S3 servers. They run in a child process, which keeps
// gofakes3 out of the root module's requirements.
package s3test

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/exec"
	"sync"

	"holdfast/internal/testkit/testbin"
)

type process struct {
	mu     sync.Mutex
	stdin  io.Writer
	stdout io.Reader
}

// shared starts the child, which exits when this process closes its input by exiting.
var shared = sync.OnceValues(func() (*process, error) {
	path, err := testbin.Tool("./s3server")
	if err != nil {
		return nil, err
	}
	cmd, p := exec.Command(path), &process{}
	if p.stdin, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if p.stdout, err = cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	return p, cmd.Start()
})

// Start returns the host and port of a new server with one empty bucket. The server accepts
// any credentials, and runs until this process exits.
func Start(bucket string) (addr string, err error) {
	p, err := shared()
	if err != nil {
		return "", err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err = fmt.Fprintln(p.stdin, bucket); err == nil {
		_, err = fmt.Fscanln(p.stdout, &addr)
	}
	if err != nil {
		return "", fmt.Errorf("start an S3 server: %w", err)
	}
	return addr, nil
}

// A Proxy is a handler that forwards to a server, for tests that inject faults. Like a real
// store, it completes a request whose caller has left.
type Proxy struct {
	Addr string
	// DisableKeepAlives is needed in virtual time, which an idle connection would stop.
	DisableKeepAlives bool
}

var pooled = &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16}

// ServeHTTP forwards one request.
func (p Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	response, err := p.forward(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer response.Body.Close()
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	_, _ = io.Copy(w, response.Body) // the caller notices a short body
}

func (p Proxy) forward(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequest(r.Method, "http://"+p.Addr+r.URL.RequestURI(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = r.Header.Clone()
	if p.DisableKeepAlives {
		return (&http.Transport{DisableCompression: true, DisableKeepAlives: true}).RoundTrip(request)
	}
	return pooled.RoundTrip(request)
}
