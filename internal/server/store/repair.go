package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// The suffixes of the log's directory during a repair: the new log before it takes
// the place of the old one, and the old one afterwards.
const (
	repairedSuffix = ".repaired"
	damagedSuffix  = ".damaged"
)

var errNotCovered = errors.New("the newest snapshot does not cover the damage")

// repairLog replaces a damaged log by a new one that starts at the newest snapshot.
// It does so only if the records after the last damage prove that nothing is lost,
// and otherwise returns errNotCovered. If the mark is damaged too, m is zero.
func (s *Store) repairLog(m mark, hasMark bool) error {
	records, err := s.intactSuffix(hasMark)
	if err != nil {
		return err
	}
	found, err := s.rebuild(records, m)
	if err != nil {
		return err
	}
	dir := s.walDir() + repairedSuffix
	if err := s.writeLog(dir, found); err != nil {
		return fmt.Errorf("%w: repairing %s: %w", ErrUnusable, s.walDir(), err)
	}
	sc, err := scanLog(dir, s.meta)
	if err != nil || checkContinues(sc, found.Snapshot) != nil || sc.reaches(m) != nil {
		_ = os.RemoveAll(dir) // else the next start removes it
		return errNotCovered
	}
	if err := s.step("repair"); err != nil {
		return err
	}
	if err := os.Rename(s.walDir(), s.walDir()+damagedSuffix); err != nil {
		return fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	if err := s.step("finish repair"); err != nil {
		return err
	}
	return s.finishRepair()
}

// finishRepair completes a repair that has moved the old log away, and removes what
// any other one left behind.
func (s *Store) finishRepair() error {
	dir := s.walDir()
	var err error
	if !exists(dir) && exists(dir+damagedSuffix) {
		if err = os.Rename(dir+repairedSuffix, dir); err == nil {
			err = syncDir(s.dir)
		}
	}
	if err == nil {
		err = errors.Join(os.RemoveAll(dir+repairedSuffix), os.RemoveAll(dir+damagedSuffix))
	}
	if err != nil {
		return fmt.Errorf("%w: repairing %s: %w", ErrUnusable, dir, err)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}

// intactSuffix returns the records after the last damage. With mayBeTorn, the log may
// end in a partly written record.
func (s *Store) intactSuffix(mayBeTorn bool) ([]*walpb.Record, error) {
	files, _ := os.ReadDir(s.walDir())
	var c chain
	ends := false
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".wal" {
			continue
		}
		// An unreadable segment breaks the chain, like a missing one.
		segment, _ := os.ReadFile(filepath.Join(s.walDir(), f.Name()))
		end := c.read(segment)
		rest := bytes.TrimRight(segment[end:], "\x00")
		torn := mayBeTorn && len(rest) > frameBytes && uint64(len(rest)-frameBytes) < recordLength(rest)
		ends = end > 0 && (len(rest) == 0 && (mayBeTorn || end < len(segment)) || torn)
	}
	if !ends {
		return nil, errNotCovered
	}
	return c.records, nil
}

// frameBytes is the size of a record's length field, and the alignment of records.
const frameBytes = 8

// recordLength reads a length field. Its top byte is for the padding.
func recordLength(b []byte) uint64 { return binary.LittleEndian.Uint64(b) &^ (0xff << 56) }

// A chain is a sequence of records whose checksums continue each other. Each record has
// the running checksum of the whole log, so any readable one validates its successor.
type chain struct {
	records []*walpb.Record
	crc     uint32 // of the last record
}

// read extends the chain by a segment, and starts it again after any damage. It returns
// where the last record of the chain ends.
func (c *chain) read(segment []byte) (end int) {
	used := len(bytes.TrimRight(segment, "\x00"))
	for at := 0; at < used; {
		rec, size := recordAt(segment[at:])
		if at == end && continues(c.crc, rec) {
			c.records, c.crc = append(c.records, rec), rec.GetCrc()
			at, end = at+size, at+size
			continue
		}
		if next, _ := recordAt(segment[at+size:]); rec != nil && continues(rec.GetCrc(), next) {
			c.records, c.crc = nil, rec.GetCrc()
			at, end = at+size, at+size
		} else {
			at += frameBytes
		}
	}
	return end
}

func continues(crc uint32, rec *walpb.Record) bool {
	return rec != nil && rec.GetCrc() == crc32.Update(crc, castagnoli, rec.GetData())
}

// recordAt returns the record at the start of b and its size, or nil and 0.
func recordAt(b []byte) (*walpb.Record, int) {
	if len(b) < frameBytes {
		return nil, 0
	}
	length, rec := recordLength(b), &walpb.Record{}
	size := frameBytes + (length+frameBytes-1)/frameBytes*frameBytes
	if length == 0 || size > uint64(len(b)) || proto.Unmarshal(b[frameBytes:frameBytes+length], rec) != nil || rec.Crc == nil {
		return nil, 0
	}
	return rec, int(size)
}

// rebuild reads records from the newest to the oldest, until it has the hard state and
// all entries after the newest snapshot.
func (s *Store) rebuild(records []*walpb.Record, m mark) (Recovered, error) {
	snap, recorded, err := s.newestSnapshot(records, m)
	if err != nil {
		return Recovered{}, err
	}
	base := snap.GetMetadata().GetIndex()
	replaced := replacedRecords(records, snap.GetMetadata(), m)
	found, complete := Recovered{Snapshot: snap}, false
	next := uint64(math.MaxUint64) // an entry at or above it was overwritten
	for i, rec := range slices.Backward(records) {
		e, hs := &raftpb.Entry{}, &raftpb.HardState{}
		switch kind := rec.GetType(); {
		case kind == wal.MetadataType && bytes.Equal(rec.GetData(), s.meta.walMetadata()):
		case kind == wal.MetadataType && bytes.HasPrefix(rec.GetData(), []byte("holdfast ")):
			return found, errNotCovered // another node's segment
		case complete && found.HardState != nil, kind == wal.CrcType && len(rec.GetData()) == 0:
		case kind == wal.SnapshotType && decodes(rec, &walpb.Snapshot{}):
		case kind == wal.StateType && decodes(rec, hs) && hs.GetTerm() > 0: // or else it is an empty entry
			found.HardState = cmp.Or(found.HardState, hs)
		case kind != wal.EntryType || !decodes(rec, e) || checkEntryType(e) != nil:
			return s.rebuild(records[i+1:], m) // its type is damaged, so only the later records count
		case i < replaced: // all entries that count come after it
			complete = complete || recorded && len(found.Entries) == 0
		case !complete && e.GetIndex() < next:
			if next, complete = e.GetIndex(), e.GetIndex() <= base+1; next > base {
				found.Entries = append(found.Entries, e)
			}
		}
	}
	slices.Reverse(found.Entries)
	// A mark that names the snapshot was written after its record, and so after the damage.
	if recorded && m.snap == base {
		complete = complete || len(found.Entries) == 0 && m.index == base
		found.HardState = cmp.Or(found.HardState, &raftpb.HardState{Term: new(m.vterm), Vote: new(m.vote)})
	}
	if !complete || found.HardState == nil {
		return found, errNotCovered
	}
	found.HardState.Commit = new(max(found.HardState.GetCommit(), base))
	return found, nil
}

// replacedRecords returns the number of records before a snapshot's own if their entries do not
// continue that snapshot, and otherwise 0. The snapshot was then received, and has replaced them.
func replacedRecords(records []*walpb.Record, at *raftpb.SnapshotMetadata, m mark) int {
	record, replaced := -1, false
	for i, rec := range records {
		e, snap := &raftpb.Entry{}, &walpb.Snapshot{}
		if rec.GetType() == wal.EntryType && decodes(rec, e) && e.GetIndex() <= at.GetIndex() {
			replaced = e.GetIndex() == at.GetIndex() && e.GetTerm() != at.GetTerm()
		} else if rec.GetType() == wal.SnapshotType && decodes(rec, snap) && snap.GetIndex() == at.GetIndex() {
			record = i
		}
	}
	if record < 0 {
		record = len(records)
	} else if m.snap == at.GetIndex() && m.index == at.GetIndex() {
		replaced = true // the log ended with the snapshot, whatever the damage has hidden
	}
	if !replaced {
		return 0
	}
	return record
}

// decodes reports whether a record holds exactly a message of m's type. The checksum
// does not cover a record's type.
func decodes(rec *walpb.Record, m proto.Message) bool {
	return proto.Unmarshal(rec.GetData(), m) == nil && len(m.ProtoReflect().GetUnknown()) == 0
}

// newestSnapshot loads the newest snapshot that the records or the mark name, and
// reports whether the records do.
func (s *Store) newestSnapshot(records []*walpb.Record, m mark) (sn *raftpb.Snapshot, recorded bool, err error) {
	var index uint64
	for _, rec := range records {
		if snap := (&walpb.Snapshot{}); rec.GetType() == wal.SnapshotType && decodes(rec, snap) && snap.ConfState != nil {
			index = max(index, snap.GetIndex())
		}
	}
	if recorded = m.snap <= index; !recorded {
		index = m.snap
	}
	files, _ := os.ReadDir(s.snapDir())
	for _, f := range files {
		if strings.HasSuffix(f.Name(), fmt.Sprintf("-%016x.snap", index)) {
			if sn, err = s.readSnapshot(filepath.Join(s.snapDir(), f.Name())); err == nil && sn.GetMetadata().GetIndex() == index {
				return sn, recorded, nil
			}
		}
	}
	return nil, false, errNotCovered
}

// writeLog creates a log in dir.
func (s *Store) writeLog(dir string, found Recovered) error {
	w, err := wal.Create(bridge(s.log), dir, s.meta.walMetadata())
	if err != nil {
		return err
	}
	first := proto.CloneOf(found.HardState)
	first.Commit = new(found.Snapshot.GetMetadata().GetIndex())
	if err = w.Save(first, nil); err == nil {
		err = w.SaveSnapshot(walSnapshot(found.Snapshot))
	}
	if err == nil {
		err = w.Save(found.HardState, found.Entries)
	}
	return errors.Join(err, w.Close())
}
