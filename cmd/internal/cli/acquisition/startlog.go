package acquisition

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"holdfast/internal/base/platform"
)

// A StartLog is the directory in which a host notes which command it has started for each job's
// latest run. The service cannot know that, because a start that skips leaves no trace there.
//
// An entry holds only digests, and only its owner can read it. It never keeps a job from running, so
// a host that cannot write the log goes ahead without it.
type StartLog string

// hostStartLog prefers memory, which systemd's PrivateTmp does not hide from other units.
func hostStartLog() StartLog {
	const shared = "/dev/shm"
	if info, err := os.Stat(shared); err == nil && info.IsDir() {
		return shared
	}
	return StartLog(os.TempDir())
}

// A startEntry is the file for one run.
type startEntry struct {
	dir  string
	job  string // the beginning of the file's name
	name string // later runs of the job sort later
}

func (l StartLog) entry(service, host, lock, occurrence string, grant uint64) startEntry {
	job := "holdfast-start-" + Digest(service, host, lock) + "-"
	return startEntry{dir: string(l), job: job, name: fmt.Sprintf("%s%s-%019d", job, occurrence, grant)}
}

// Digest returns a hash that does not reveal its parts.
func Digest(parts ...string) string {
	return fmt.Sprintf("%.12x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

// A Fingerprint tells one command from another. An empty part is unknown.
type Fingerprint struct {
	Command string // the arguments, and the flags that say where its results go
	Place   string // the user and the working directory
}

// differ reports whether a part of two fingerprints is known to differ.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

// isAnotherUsers reports whether another user has written the entry.
func (e startEntry) isAnotherUsers() bool {
	info, err := os.Lstat(filepath.Join(e.dir, e.name))
	if err != nil {
		return false
	}
	owner, _, isKnown := platform.Owner(info)
	return isKnown && owner != os.Geteuid()
}

// read returns the entry's fingerprint. That of another user has no command.
func (e startEntry) read() (_ Fingerprint, found bool) {
	// Anybody can create files here, so this one may be a FIFO, or of any size.
	file, err := os.OpenFile(filepath.Join(e.dir, e.name), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		_, missing := os.Lstat(filepath.Join(e.dir, e.name))
		return Fingerprint{Place: "another user"}, missing == nil && errors.Is(err, fs.ErrPermission)
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return Fingerprint{}, false
	}
	text, _ := io.ReadAll(io.LimitReader(file, 256))
	command, place, found := strings.Cut(string(text), " ")
	return Fingerprint{command, place}, found
}

// write creates the entry in one step, and removes those of the job's earlier runs. publish is
// [os.Rename], or [os.Link] to keep an entry that exists.
func (e startEntry) write(f Fingerprint, publish func(from, to string) error) {
	draft, err := os.CreateTemp(e.dir, e.job+".")
	if err != nil {
		return
	}
	defer os.Remove(draft.Name())
	_, err = draft.WriteString(f.Command + " " + f.Place)
	if errors.Join(err, draft.Close()) != nil || publish(draft.Name(), filepath.Join(e.dir, e.name)) != nil {
		return
	}
	files, _ := os.ReadDir(e.dir)
	for _, file := range files {
		run, isOfJob := strings.CutPrefix(file.Name(), e.job)
		if isOfJob && !strings.HasPrefix(run, ".") && file.Name() < e.name {
			_ = os.Remove(filepath.Join(e.dir, file.Name()))
		}
	}
}
