package diag

import (
	"fmt"
	"io"
	"sync"
	"time"

	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/tty"
)

// A AsyncWriter prints a program's own messages without ever waiting for their
// reader: a full pipe behind stderr must not keep a wrapper from ending its
// command in time. What does not fit is dropped.
type AsyncWriter struct {
	mu     sync.RWMutex // held for reading while something is said
	closed bool
	lines  chan string
	done   chan struct{}
}

// NewAsyncWriter starts a writer to w. The caller must close it.
func NewAsyncWriter(w io.Writer) *AsyncWriter {
	t := &AsyncWriter{lines: make(chan string, 64), done: make(chan struct{})}
	go func() {
		defer close(t.done)
		for line := range t.lines {
			tty.WithoutTTOU(func() { _, _ = io.WriteString(w, line) })
		}
	}()
	return t
}

// Printf prints one message.
func (t *AsyncWriter) Printf(format string, args ...any) {
	_, _ = t.Write([]byte("holdfast: " + output.PrintableLines(fmt.Sprintf(format, args...)) + "\n"))
}

// Write implements io.Writer for what is a message with its name and line end
// already. What comes after close is dropped.
func (t *AsyncWriter) Write(line []byte) (int, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.closed {
		return len(line), nil
	}
	select {
	case t.lines <- string(line):
	default:
	}
	return len(line), nil
}

// Close prints what is left, for at most a second.
func (t *AsyncWriter) Close() {
	t.mu.Lock()
	t.closed = true
	close(t.lines)
	t.mu.Unlock()
	timer := time.NewTimer(time.Second)
	defer timer.Stop()
	select {
	case <-t.done:
	case <-timer.C:
	}
}
