package filegate

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"holdfast/fence"
	"holdfast/gate/internal/marks"
)

// recordVersion begins a record. A later version has another.
const recordVersion = "holdfast filegate 1"

// mostRecord is the most bytes of a record that are read.
const mostRecord = 16 << 20

// resetAdvice is the cure for a lost record. The gate must not apply it itself, because a
// new record would accept the token of a holder that is only paused.
const resetAdvice = "to reset the gate, make sure that no earlier holder is still running, and remove that directory"

// encode writes a record for people and programs: a line a field, and a sum of
// all before it at the end.
func encode(r marks.Record) []byte {
	text := fmt.Appendf(nil, "%s\n%s", recordVersion, r.Lines())
	return fmt.Appendf(text, "sum %x\n", sha256.Sum256(text))
}

// decode reads what encode wrote, and nothing else.
func decode(text []byte) (r marks.Record, err error) {
	at := bytes.LastIndex(bytes.TrimSuffix(text, []byte("\n")), []byte("\n")) + 1
	if string(text[at:]) != fmt.Sprintf("sum %x\n", sha256.Sum256(text[:at])) {
		return r, errors.New("checksum mismatch: modified or truncated")
	}
	lines := strings.Split(strings.TrimSuffix(string(text[:at]), "\n"), "\n")
	if lines[0] != recordVersion {
		return r, fmt.Errorf("header is %.40q, want %q: written by another version of the gate", lines[0], recordVersion)
	}
	for _, line := range lines[1:] {
		if err := r.ParseLine(line); err != nil {
			return r, err
		}
	}
	if !bytes.Equal(encode(r), text) {
		return r, errors.New("not in canonical form")
	}
	return r, nil
}

// A version is a record and the file that it was read from, which stays open:
// so no other file can be taken for it. That file is only ever replaced as a whole,
// so whoever reads it reads one version; each version is a file of its own.
type version struct {
	marks.Record
	file *os.File
	info fs.FileInfo
}

func (v version) close() {
	if v.file != nil {
		v.file.Close()
	}
}

// shareRecord lets the gate's other users read a record or an intent, whatever this
// process's umask is. The state directory's mode decides who they are.
func shareRecord(f *os.File) {
	_ = f.Chmod(0o644) // a file system without modes may refuse
}

// load reads the record.
func (g *Gate) load(p *place) (v version, err error) {
	v.file, err = p.room.Open(recordName)
	if errors.Is(err, fs.ErrNotExist) {
		return v, g.damaged("%s is missing from %s; %s", recordName, p.roomPath(), resetAdvice)
	}
	if err != nil {
		return v, fmt.Errorf("gate %s: cannot read the marks: %w", g.guard.Gate, err)
	}
	defer func() {
		if err != nil {
			v.close()
		}
	}()
	if v.info, err = v.file.Stat(); err != nil {
		return v, fmt.Errorf("gate %s: cannot read the marks: %w", g.guard.Gate, err)
	}
	text, err := io.ReadAll(io.LimitReader(v.file, mostRecord))
	if err != nil {
		return v, fmt.Errorf("gate %s: cannot read the marks: %w", g.guard.Gate, err)
	}
	if v.Record, err = decode(text); err != nil {
		return v, g.damaged("%s in %s: %w; %s", recordName, p.roomPath(), err, resetAdvice)
	}
	if v.Lock != g.guard.Lock {
		return v, fmt.Errorf("%w: gate %s: the file is guarded for lock %q, not for %q: a file can have only one lock", fence.ErrMalformed, g.guard.Gate, v.Lock, g.guard.Lock)
	}
	return v, nil
}

func (g *Gate) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: gate %s: "+format, append([]any{fence.ErrRecord, g.guard.Gate}, args...)...)
}
