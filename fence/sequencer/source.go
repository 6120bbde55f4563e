package sequencer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"holdfast/fence"
)

// KeysPath is where a lock service publishes its keys.
const KeysPath = "/.well-known/jwks.json"

// Defaults for key sources that refresh.
const (
	// DefaultRefresh is the age at which keys are reloaded.
	DefaultRefresh = 5 * time.Minute
	// DefaultKeep is how long cached keys remain trusted while reloading fails.
	DefaultKeep = 24 * time.Hour

	fileRefresh = 2 * time.Second
	readBound   = 5 * time.Second // for one attempt
	retryAfter  = 2 * time.Second // after one that failed, or found no new key
	maxKeySet   = 256 << 10
)

// A cached source reads a key set, and remembers it. Callers wait for a read
// only if there is nothing else to go by: nothing was ever read, what was read
// is too old, or they met an unknown key.
type cached struct {
	read    func(ctx context.Context) ([]byte, error)
	refresh time.Duration
	keep    time.Duration

	mu struct {
		sync.Mutex
		keys  Keys
		at    time.Time     // when the read of keys began
		tried time.Time     // when the last read ended
		err   error         // of that; nil if it succeeded
		busy  chan struct{} // closed when the read under way has ended; nil: none is
	}
}

// Keys implements [KeySource].
func (c *cached) Keys(ctx context.Context, unknown string) (Keys, error) {
	for waited := false; ; waited = true {
		c.mu.Lock()
		now := time.Now()
		age := now.Sub(c.mu.at)
		good := c.mu.keys != nil && age < c.keep
		missing := !good || (unknown != "" && c.mu.keys[unknown] == nil)
		if c.mu.busy == nil && (missing || age >= c.refresh) && (c.mu.tried.IsZero() || now.Sub(c.mu.tried) >= retryAfter) {
			c.mu.busy = make(chan struct{})
			go c.load(c.mu.busy)
		}
		busy, keys, err := c.mu.busy, c.mu.keys, c.mu.err
		c.mu.Unlock()
		switch {
		case !missing, good && (busy == nil || waited):
			return keys, nil
		case busy == nil:
			return nil, errors.Join(errors.New("failed to read keys"), err)
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// load reads once. It does not end with the caller that it is for: others wait
// for it too.
func (c *cached) load(busy chan struct{}) {
	ctx, cancel := context.WithTimeout(context.Background(), readBound)
	defer cancel()
	began := time.Now()
	text, err := c.read(ctx)
	var keys Keys
	if err == nil {
		keys, err = ParseKeys(text)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.mu.keys, c.mu.at = keys, began
	}
	c.mu.tried, c.mu.err, c.mu.busy = time.Now(), err, nil
	close(busy)
}

// File returns a source that reads a key set from a file and reloads it within
// seconds of a change. If reloading fails, the previous keys remain trusted for
// [DefaultKeep].
func File(path string) KeySource {
	return &cached{refresh: fileRefresh, keep: DefaultKeep, read: func(context.Context) ([]byte, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return readSet(f)
	}}
}

func readSet(r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxKeySet+1))
	if err == nil && len(text) > maxKeySet {
		err = fmt.Errorf("%w: a key set of more than %d bytes", fence.ErrMalformed, maxKeySet)
	}
	return text, err
}

// URLOptions are the settings of a [URL]. Zero fields select the defaults.
type URLOptions struct {
	// Client reads the keys. Default http.DefaultClient.
	Client *http.Client
	// Refresh is the age at which keys are reloaded, and therefore how long a withdrawn
	// key remains trusted. Default [DefaultRefresh].
	Refresh time.Duration
	// Keep is how long cached keys remain trusted while the service is unreachable. After
	// that, all tokens are rejected. Default [DefaultKeep].
	Keep time.Duration
	// Insecure allows http:// to remote hosts. An on-path attacker can then substitute keys.
	Insecure bool
}

// URL returns a source that fetches keys from the lock service. address is the
// service's URL ("https://locks.example:7433") or that of a key set. Keys are fetched
// on first use. An unknown key ID triggers an immediate refresh, so a new key works
// as soon as the service uses it.
func URL(address string, o URLOptions) (KeySource, error) {
	u, err := url.Parse(address)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, fmt.Errorf("%w: key URL is invalid: want https://HOST:PORT of the lock service", fence.ErrMalformed)
	}
	if u.Scheme == "http" && !o.Insecure && !thisMachine(u.Hostname()) {
		return nil, fmt.Errorf("%w: key URL of %q is insecure: want https, or the key set in a file", fence.ErrMalformed, u.Host)
	}
	if o.Refresh < 0 || o.Keep < 0 {
		return nil, fmt.Errorf("%w: Refresh %v and Keep %v: want more than 0, or 0 for the default", fence.ErrMalformed, o.Refresh, o.Keep)
	}
	if o.Client == nil {
		o.Client = http.DefaultClient
	}
	if o.Refresh == 0 {
		o.Refresh = DefaultRefresh
	}
	if o.Keep == 0 {
		o.Keep = max(DefaultKeep, o.Refresh)
	}
	if o.Keep < o.Refresh {
		return nil, fmt.Errorf("%w: Keep is %v: want at least Refresh, %v", fence.ErrMalformed, o.Keep, o.Refresh)
	}
	if strings.TrimSuffix(u.Path, "/") == "" {
		u.Path = KeysPath
	}
	return &cached{refresh: o.Refresh, keep: o.Keep, read: func(ctx context.Context) ([]byte, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
		if err != nil {
			return nil, err
		}
		resp, err := o.Client.Do(req)
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("%s from %s", resp.Status, u.Redacted())
		}
		return readSet(resp.Body)
	}}, nil
}

func thisMachine(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
