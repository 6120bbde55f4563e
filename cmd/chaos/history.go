package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A record is one line of what a client process notes. Instants are nanoseconds
// of the machine's clock since boot, which all processes share.
type record struct {
	At   int64  `json:"at"`
	Kind string `json:"kind"`
	Op   string `json:"op,omitempty"`   // names one try to hold a lock, one read, or one revoke
	Task string `json:"task,omitempty"` // who: one goroutine of one client
	Lock string `json:"lock,omitempty"`
	// Shared: the lock is asked for to read.
	Shared bool `json:"shared,omitempty"`
	// Number and Slot are the token's: of the grant, or of the revocation.
	Number uint64 `json:"number,omitempty"`
	Slot   uint32 `json:"slot,omitempty"`
	// Until is the client's own deadline at that instant.
	Until int64 `json:"until,omitempty"`
	// Write names one write, Version is what it makes the resource's; or the
	// version that a reader saw.
	Write   string `json:"write,omitempty"`
	Version int64  `json:"version,omitempty"`
	// Holders are the grants that a read of the lock shows.
	Holders []uint64 `json:"holders,omitempty"`
	// Grant is the one to revoke, Now says that it is to be free at once.
	Grant uint64 `json:"grant,omitempty"`
	Now   bool   `json:"now,omitempty"`
	// Result is done, refused, failed (nothing was written) or unknown.
	Result string `json:"result,omitempty"`
	Text   string `json:"text,omitempty"` // for people
}

// The kinds of records, in the order of a try.
const (
	kindAcquire  = "acquire"  // asked for
	kindGranted  = "granted"  // and got, armed
	kindFailed   = "failed"   // or did not; the service may have granted it all the same
	kindWrite    = "write"    // begins
	kindWrote    = "wrote"    // ended
	kindSaw      = "saw"      // the resource was read by one who holds the lock to read
	kindRelease  = "release"  // begins
	kindReleased = "released" // ended
	kindGet      = "get"      // a read of the lock begins
	kindGot      = "got"
	kindRevoke   = "revoke" // an operator's call begins
	kindRevoked  = "revoked"
	kindArmed    = "armed" // the gate was told of it
)

// results of writes, releases, reads and revokes.
const (
	resultDone    = "done"
	resultRefused = "refused"
	resultFailed  = "failed"
	resultUnknown = "unknown"
)

// A hold is one try to hold a lock, as its client noted it. Instants that are 0
// did not come.
type hold struct {
	op, task, lock string
	shared         bool
	slot           uint32
	asked          int64
	granted        int64
	number         uint64 // of the token
	until          int64  // the last deadline that the client noted
	release        int64
	released       int64
	result         string // of the release
	saw            []sight
}

// A write is one write in a hold.
type write struct {
	name         string
	version      int64
	began, ended int64
	result       string // unknown if its end was not noted
	by           *hold
}

// A sight is what one saw who holds a lock to read.
type sight struct{ at, version int64 }

// A read is one linearizable read of a lock.
type read struct {
	task, lock   string
	began, ended int64
	holders      []uint64 // in order
}

// A revoke is what an operator did to a grant.
type revoke struct {
	op, lock string
	grant    uint64
	now      bool
	asked    int64
	done     int64 // 0: not known to be done
	burnt    uint64
	slot     uint32
	armed    int64 // 0: the gate was not told
}

// A grantID names a grant.
type grantID struct {
	lock   string
	number uint64
}

// A history is what all clients noted.
type history struct {
	holds   []*hold
	reads   []*read
	revokes []*revoke

	byOp     map[string]*hold
	byRead   map[string]*read
	byWrite  map[string]*write
	byRevoke map[string]*revoke
	byGrant  map[grantID][]*revoke // of that grant
	latest   map[string]int64      // task → the instant of its last grant
	grants   []int64               // instants, in no order
}

func newHistory() *history {
	return &history{
		byOp: map[string]*hold{}, byRead: map[string]*read{}, byWrite: map[string]*write{}, byRevoke: map[string]*revoke{},
		byGrant: map[grantID][]*revoke{}, latest: map[string]int64{},
	}
}

// add takes a record in.
func (h *history) add(r record) error {
	switch r.Kind {
	case kindAcquire:
		o := &hold{op: r.Op, task: r.Task, lock: r.Lock, shared: r.Shared, asked: r.At, result: resultUnknown}
		if h.byOp[r.Op] != nil {
			return fmt.Errorf("two attempts are named %s", r.Op)
		}
		h.byOp[r.Op] = o
		h.holds = append(h.holds, o)
		return nil
	case kindGet:
		g := &read{task: r.Task, lock: r.Lock, began: r.At}
		h.byRead[r.Op] = g
		h.reads = append(h.reads, g)
		return nil
	case kindGot:
		if g := h.byRead[r.Op]; g != nil && r.Result == resultDone {
			g.ended, g.holders = r.At, slices.Sorted(slices.Values(r.Holders))
		}
		return nil
	case kindRevoke, kindRevoked, kindArmed:
		h.followRevoke(r)
		return nil
	}
	o := h.byOp[r.Op]
	if o == nil {
		return fmt.Errorf("a record of %s, which no client started: %+v", r.Op, r)
	}
	h.follow(o, r)
	return nil
}

// follow takes in what came of a try.
func (h *history) follow(o *hold, r record) {
	o.until = max(o.until, r.Until)
	switch r.Kind {
	case kindGranted:
		o.granted, o.number, o.slot = r.At, r.Number, r.Slot
		h.grants = append(h.grants, r.At)
		h.latest[o.task] = max(h.latest[o.task], r.At)
	case kindWrite:
		h.byWrite[r.Write] = &write{name: r.Write, version: r.Version, began: r.At, result: resultUnknown, by: o}
	case kindWrote:
		if w := h.byWrite[r.Write]; w != nil {
			w.ended, w.result = r.At, r.Result
		}
	case kindSaw:
		o.saw = append(o.saw, sight{r.At, r.Version})
	case kindRelease:
		o.release = r.At
	case kindReleased:
		o.released, o.result = r.At, r.Result
	}
}

// followRevoke takes in what an operator did.
func (h *history) followRevoke(r record) {
	if r.Kind == kindRevoke {
		v := &revoke{op: r.Op, lock: r.Lock, grant: r.Grant, now: r.Now, asked: r.At}
		h.revokes = append(h.revokes, v)
		h.byRevoke[r.Op] = v
		id := grantID{r.Lock, r.Grant}
		h.byGrant[id] = append(h.byGrant[id], v)
		return
	}
	v := h.byRevoke[r.Op]
	switch {
	case v == nil:
	case r.Kind == kindArmed:
		v.armed = r.At
	case r.Result == resultDone:
		v.done, v.burnt, v.slot = r.At, r.Number, r.Slot
	}
}

// A tail reads the files of all clients as they grow.
type tail struct {
	dir string
	at  map[string]int64
}

// read takes in what was written since it was last called. The last line of a
// killed client may be cut off: it is never complete, and never taken in.
func (t *tail) read(h *history) error {
	names, err := filepath.Glob(filepath.Join(t.dir, "*.jsonl"))
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := t.readFile(name, h); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (t *tail) readFile(name string, h *history) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(t.at[name], io.SeekStart); err != nil {
		return err
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	end := bytes.LastIndexByte(text, '\n') + 1
	t.at[name] += int64(end)
	var all error
	for line := range strings.Lines(string(text[:end])) {
		var r record
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			return err
		}
		all = errors.Join(all, h.add(r))
	}
	return all
}
