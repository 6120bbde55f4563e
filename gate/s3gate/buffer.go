package s3gate

import "bytes"

// minChunk is the smallest allocation of a buffer.
const minChunk = 8 << 10

// A buffer collects bytes in chunks, which are joined once. A growing slice would leave
// copies behind, and need several times the size of an object that is then refused.
type buffer struct {
	chunks [][]byte
	size   int
}

// Write implements io.Writer.
func (b *buffer) Write(p []byte) (int, error) {
	rest := p
	if len(b.chunks) > 0 {
		last := &b.chunks[len(b.chunks)-1]
		fits := min(len(p), cap(*last)-len(*last))
		*last = append(*last, p[:fits]...)
		rest = p[fits:]
	}
	if len(rest) > 0 {
		chunk := make([]byte, 0, max(len(rest), minChunk))
		b.chunks = append(b.chunks, append(chunk, rest...))
	}
	b.size += len(p)
	return len(p), nil
}

func (b *buffer) join() []byte {
	if len(b.chunks) != 1 {
		b.chunks = [][]byte{bytes.Join(b.chunks, nil)}
	}
	return b.chunks[0]
}
