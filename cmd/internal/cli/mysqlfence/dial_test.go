package mysqlfence

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"
)

// A packet without an ID passed as the server's refusal, so the relay forwarded its connection
// without a record. Greetings are damaged at random, and arrive a byte at a time.
func TestRandomGreetings(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		want := 1 + random.Uint32N(1<<32-1)
		body := append([]byte("\x0a11.8.3-MariaDB"[:1+random.IntN(15)]), 0)
		body = append(binary.LittleEndian.AppendUint32(body, want), "saltsalt\x00"...)
		packet := append(binary.LittleEndian.AppendUint32(nil, uint32(len(body))), body...)
		damages := random.IntN(4)
		for range damages {
			packet[random.IntN(len(packet))] = []byte{0, 1, 10, 0xff}[random.IntN(4)]
		}
		if damages == 3 {
			packet = packet[:random.IntN(len(packet))]
		}
		in := bufio.NewReader(iotest.OneByteReader(bytes.NewReader(packet)))
		id, err := peekConnectionID(in)
		if damages == 0 && (id != want || err != nil) {
			t.Fatalf("%q: got %d, %v; want %d", packet, id, err, want)
		}
		if err == nil && (id == 0) != (packet[4] == 0xff) {
			t.Fatalf("%q: got the ID %d", packet, id)
		}
		if unread, _ := io.ReadAll(in); !bytes.Equal(unread, packet) {
			t.Fatalf("%q: the program would get %q", packet, unread)
		}
	}
}
