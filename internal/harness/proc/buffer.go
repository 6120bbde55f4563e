package proc

import (
	"cmp"
	"strings"
	"sync"
)

// A Buffer keeps the end of a process's output. It may be read while it is written.
type Buffer struct {
	Limit int // in bytes; the default is 16 MiB

	mu   sync.Mutex
	text []byte
}

// Write implements [io.Writer].
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	b.text = b.text[max(0, len(b.text)-cmp.Or(b.Limit, 16<<20)):]
	return len(p), nil
}

// String returns the output. If Limit is set, it drops invalid UTF-8, because the limit
// may have split a character.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Limit > 0 {
		return strings.ToValidUTF8(string(b.text), "")
	}
	return string(b.text)
}
