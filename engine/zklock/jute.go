package zklock

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// What ZooKeeper's protocol calls its requests.
const (
	opCreateContainer = 19
	opCreate          = 15 // the form whose answer has the node's stat
	opDelete          = 2
	opExists          = 3
	opGet             = 4
	opSet             = 5
	opChildren        = 12
	opClose           = -11
	opAuth            = 100
)

// The kinds of a node that is created.
const (
	persistent          = 0
	ephemeral           = 1
	ephemeralSequential = 3
	container           = 4 // removed by the servers some time after its last child
)

// The transaction numbers (xid) that stand for no request.
const (
	xidEvent = -1
	xidAuth  = -4
)

// A code is an error that a server answers with.
type code int32

// The codes that mean something to this package.
const (
	codeNoNode         code = -101
	codeNoAuth         code = -102
	codeNodeExists     code = -110
	codeSessionExpired code = -112
	codeAuthFailed     code = -115
	codeSessionMoved   code = -118
	codeAuthRequired   code = -124
	codeThrottled      code = -127
)

var codeNames = map[code]string{
	codeNoNode: "no such node", codeNoAuth: "not allowed", codeNodeExists: "the node exists",
	codeSessionExpired: "the session has expired", codeAuthFailed: "the credentials were refused",
	codeSessionMoved: "the session is on another connection", codeThrottled: "the server is overloaded",
	codeAuthRequired: "the server requires SASL, which this engine does not support, or credentials of a scheme in its enforce.auth.schemes",
}

func (c code) Error() string {
	if name := codeNames[c]; name != "" {
		return "ZooKeeper: " + name
	}
	return fmt.Sprintf("ZooKeeper: error %d", int32(c))
}

// A message is a record in ZooKeeper's encoding (jute) that is being written.
// It leaves room for the length in front.
type message []byte

func newMessage(xid, op int32) message { return make(message, 4, 128).int(xid).int(op) }

func (m message) int(v int32) message  { return binary.BigEndian.AppendUint32(m, uint32(v)) }
func (m message) long(v int64) message { return binary.BigEndian.AppendUint64(m, uint64(v)) }
func (m message) bool(v bool) message {
	if v {
		return append(m, 1)
	}
	return append(m, 0)
}
func (m message) bytes(v []byte) message  { return append(m.int(int32(len(v))), v...) }
func (m message) string(v string) message { return append(m.int(int32(len(v))), v...) }

// frame returns the message with its length in front.
func (m message) frame() []byte {
	binary.BigEndian.PutUint32(m, uint32(len(m)-4))
	return m
}

// A record is one that is being read. Once it was too short it stays so.
type record struct {
	rest  []byte
	short bool
}

var errShort = errors.New("truncated response from ZooKeeper")

func (r *record) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.short, r.rest = true, nil
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *record) int() int32 {
	if b := r.take(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (r *record) long() int64 {
	if b := r.take(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// bytes reads a text; the length -1 stands for none.
func (r *record) bytes() []byte {
	n := r.int()
	if n == -1 {
		return nil
	}
	return r.take(int(n))
}

func (r *record) strings() []string {
	n := int(r.int())
	if n < 0 || n > len(r.rest)/4 {
		r.short = r.short || n != -1
		return nil
	}
	all := make([]string, 0, n)
	for range n {
		all = append(all, string(r.bytes()))
	}
	return all
}

func (r *record) err() error {
	if r.short {
		return errShort
	}
	return nil
}

// A stat is what ZooKeeper knows of a node, as far as this package asks.
type stat struct {
	created  int64 // czxid: the transaction that created it
	made     int64 // ctime: when, in ms, by the wall clock of the leader of then
	modified int64 // mtime: the same of its last change
	owner    int64 // the session that it ends with; 0 if it stays
}

func (r *record) stat() (s stat) {
	s.created = r.long()
	r.long() // mzxid
	s.made, s.modified = r.long(), r.long()
	r.take(3 * 4) // versions
	s.owner = r.long()
	r.take(2*4 + 8) // sizes, pzxid
	return s
}
