package store

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// covered is a closed store whose newest snapshot covers a part of the log.
type covered struct {
	image image
	want  Recovered
	// The covered entries are in these segments, and end at this byte of the last one.
	segments []string
	end      int
}

// newCovered writes batches of covered entries, then uncovered ones before the
// snapshot's record, then more after it.
func newCovered(t *testing.T, batches, before, after int) covered {
	w := newWorld(t)
	w.term = 2
	if err := w.s.Append(hardState(w.term, 1, 1), nil, nil); err != nil {
		t.Fatal(err)
	}
	for range batches {
		w.append(3, 300)
	}
	base, written := w.last, readImage(t, w.dir)
	c := covered{segments: written.in(walIn, ".wal")}
	c.end = bytes.LastIndex(written[c.segments[len(c.segments)-1]], []byte("xxx"))
	for range before {
		w.append(1, 20)
	}
	if err := w.s.SaveSnapshot(snapshotAt(base, w.term, "the state")); err != nil {
		t.Fatal(err)
	}
	for range after {
		w.append(1, 20)
	}
	w.close()
	w.open()
	c.want = w.s.Recovered()
	w.close()
	c.image = readImage(t, w.dir)
	return c
}

// open opens a damaged copy, and fails the test if that succeeds with other contents.
func (c covered) open(t *testing.T, dir string, damage func(image)) error {
	t.Helper()
	m := maps.Clone(c.image)
	damage(m)
	m.write(t, dir)
	return c.reopen(t, dir)
}

func (c covered) reopen(t *testing.T, dir string) error {
	t.Helper()
	s, err := Open(Options{Dir: dir, Logger: quiet})
	if err != nil {
		return err
	}
	got := s.Recovered()
	if !proto.Equal(got.Snapshot, c.want.Snapshot) || got.HardState.GetTerm() != c.want.HardState.GetTerm() || got.HardState.GetVote() != c.want.HardState.GetVote() ||
		!slices.EqualFunc(got.Entries, c.want.Entries, func(a, b *raftpb.Entry) bool { return proto.Equal(a, b) }) {
		t.Fatalf("found %v, want %v", got, c.want)
	}
	return s.Close()
}

func overwrite(name string, at int, with func(b []byte)) func(image) {
	return func(m image) {
		m[name] = slices.Clone(m[name])
		with(m[name][at:])
	}
}

func flipBit(bit int) func([]byte) { return func(b []byte) { b[0] ^= 1 << (bit % 8) } }

// The checksum does not cover a record's type. If the log ended with the snapshot, a repair
// read on to its start, and gave up at such a record although it was covered.
func TestDamagedTypeOfACoveredRecordIsRepaired(t *testing.T) {
	c, dir := newCovered(t, 2, 0, 0), filepath.Join(t.TempDir(), "data")
	segment := c.segments[0]
	for at := 0; ; {
		_, size := recordAt(c.image[segment][at:])
		if at+size > c.end {
			break
		}
		const typeOffset = frameBytes + 1 // after the field's tag
		if err := c.open(t, dir, overwrite(segment, at+typeOffset, func(b []byte) { b[0] = 0 })); err != nil {
			t.Errorf("the record at byte %d: %v", at, err)
		}
		at += size
	}
}

func TestCoveredHardStateThatLooksLikeAnEntryIsRepaired(t *testing.T) {
	c, dir := newCovered(t, 2, 0, 0), filepath.Join(t.TempDir(), "data")
	segment, states := c.segments[0], 0
	for at, size := 0, 1; at < used(c.image[segment]); at += size {
		var rec *walpb.Record
		if rec, size = recordAt(c.image[segment][at:]); rec.GetType() == wal.SnapshotType && states > 1 {
			break
		}
		if rec.GetType() == wal.StateType {
			states++
			if err := c.open(t, dir, overwrite(segment, at+frameBytes+1, flipBit(0))); err != nil {
				t.Errorf("the record at byte %d: %v", at, err)
			}
		}
	}
	if states < 2 {
		t.Errorf("the log has only %d covered hard states", states)
	}
}

// The repair read a hard state with a damaged type as an entry that replaces all later ones. The mark
// is not synced, so after a power failure it need not show that they are lost.
func TestRepairReadsNoHardStateAsAnEntry(t *testing.T) {
	w := newWorld(t)
	w.term = 4
	w.append(3, 20)
	base, staleMark := w.last, readImage(t, w.dir)[markIn]
	if err := w.s.Append(hardState(w.term, 1, base), nil, nil); err != nil {
		t.Fatal(err)
	}
	if err := w.s.SaveSnapshot(snapshotAt(base, w.term, "the state")); err != nil {
		t.Fatal(err)
	}
	if err := w.s.Append(nil, []*raftpb.Entry{entry(base+1, w.term, "acknowledged")}, nil); err != nil {
		t.Fatal(err)
	}
	if err := w.s.Append(hardState(w.term+1, 2, base), nil, nil); err != nil {
		t.Fatal(err)
	}
	w.close()

	m := readImage(t, w.dir)
	m[markIn] = staleMark
	segment, last := m.in(walIn, ".wal")[0], 0
	for at, size := 0, 1; at < used(m[segment]); at += size {
		last = at
		_, size = recordAt(m[segment][at:])
	}
	overwrite(segment, last+frameBytes+1, flipBit(0))(m)
	m.write(t, w.dir)
	if s, err := Open(Options{Dir: w.dir, Logger: quiet}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v with the entries %v, want a refusal", err, s.Recovered().Entries)
	}
}

// Whatever else is damaged, a start finds every entry and the vote or is refused.
func TestRepairLosesNothing(t *testing.T) {
	c, dir := newCovered(t, 2, 2, 2), filepath.Join(t.TempDir(), "data")
	segment, refused := c.segments[0], 0
	for at := c.end; at < used(c.image[segment]); at++ {
		for _, other := range []func(image){overwrite(segment, 400, flipBit(0)), func(m image) { delete(m, markIn) }} {
			if err := c.open(t, dir, func(m image) { other(m); overwrite(segment, at, flipBit(at/8))(m) }); errors.Is(err, ErrCorrupt) {
				refused++
			} else if err != nil {
				t.Fatalf("byte %d: %v", at, err)
			}
		}
	}
	if refused == 0 {
		t.Error("no damage was refused")
	}
}

// The mark only tells a torn write from damage, so an intact log does not need it.
func TestDamagedMarkIsRepaired(t *testing.T) {
	c, dir := newCovered(t, 20, 1, 20), filepath.Join(t.TempDir(), "data")
	segments := c.image.in(walIn, ".wal")
	last := segments[len(segments)-1]
	for name, damage := range map[string]func(image){
		"missing":   func(m image) { delete(m, markIn) },
		"empty":     func(m image) { m[markIn] = nil },
		"truncated": func(m image) { m[markIn] = m[markIn][:100] },
		"garbage":   func(m image) { m[markIn] = bytes.Repeat([]byte{0xa5}, markFileSize) },
	} {
		if err := c.open(t, dir, damage); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if m, err := readMark(filepath.Join(dir, markIn)); err != nil || m.index != c.want.HardState.GetCommit() {
			t.Errorf("%s: the new mark is %+v: %v", name, m, err)
		}
		for what, cut := range map[string]func(image){
			"a torn entry":     overwrite(last, bytes.LastIndex(c.image[last], []byte("xxx")), func(b []byte) { clear(b) }),
			"a lost segment":   func(m image) { delete(m, last) },
			"a truncated file": func(m image) { m[last] = m[last][:headEnd(m[last])] },
		} {
			if err := c.open(t, dir, func(m image) { damage(m); cut(m) }); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, and %s: %v", name, what, err)
			}
		}
	}
}

func TestInterruptedRepairIsRepeated(t *testing.T) {
	c, dir := newCovered(t, 2, 1, 1), filepath.Join(t.TempDir(), "data")
	crash := errors.New("crash")
	for _, step := range []string{"repair", "finish repair", "renew"} {
		m := maps.Clone(c.image)
		overwrite(c.segments[0], 400, flipBit(0))(m)
		m.write(t, dir)
		_, err := Open(Options{Dir: dir, Logger: quiet, Fault: func(at string) error {
			if at == step {
				return crash
			}
			return nil
		}})
		if !errors.Is(err, crash) {
			t.Fatalf("before %s: %v", step, err)
		}
		if err := c.reopen(t, dir); err != nil {
			t.Errorf("after a crash before %s: %v", step, err)
		}
		if left, _ := os.ReadDir(filepath.Join(dir, group1)); len(left) != 3 {
			t.Errorf("after a crash before %s the directory has %v", step, left)
		}
	}
}
