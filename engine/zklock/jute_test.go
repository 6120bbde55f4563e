package zklock

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

// A record reads back what was written, and each proper prefix of it is reported as truncated.
func TestJuteRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		number := int32(random.Uint32())
		long := int64(random.Uint64())
		var texts []string
		m := message{}.int(number).long(long)
		count := random.Int32N(4)
		m = m.int(count)
		for range count {
			text := make([]byte, random.IntN(9))
			for i := range text {
				text[i] = byte(random.Uint32())
			}
			texts = append(texts, string(text))
			m = m.bytes(text)
		}
		for end := range len(m) + 1 {
			r := record{rest: m[:end]}
			gotNumber, gotLong, gotTexts := r.int(), r.long(), r.strings()
			if (r.err() == nil) != (end == len(m)) {
				t.Fatalf("%d bytes of %x: %v", end, m, r.err())
			}
			if r.err() == nil && (gotNumber != number || gotLong != long || !slices.Equal(gotTexts, texts)) {
				t.Fatalf("%x was read as %d, %d, %q", m, gotNumber, gotLong, gotTexts)
			}
		}
	}
}

// Whatever a server sends, reading it does not panic, and a record that was too short stays so.
func FuzzJute(f *testing.F) {
	f.Add([]byte(message{}.int(2).string("a").string("")), []byte{3})
	f.Add([]byte(message{}.int(-2).int(-1)), []byte{3, 3})
	f.Add([]byte(message{}.int(1<<31-1).int(-1)), []byte{3, 3, 2})
	f.Add(bytes.Repeat([]byte{0xff}, 80), []byte{4, 2, 3, 1, 0})
	f.Fuzz(func(t *testing.T, data, steps []byte) {
		r := record{rest: data}
		reads := []func(){func() { r.int() }, func() { r.long() }, func() { r.bytes() }, func() { r.strings() }, func() { r.stat() }}
		for _, step := range steps {
			wasShort := r.short
			reads[int(step)%len(reads)]()
			if wasShort && !r.short {
				t.Fatal("a later read has cleared the error")
			}
		}
		if frame, err := readFrame(bytes.NewReader(data)); err == nil && !bytes.HasPrefix(data[4:], frame) {
			t.Fatalf("the frame is %x", frame)
		}
	})
}
