package holdcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/fence"
	"holdfast/internal/base/input"
	"holdfast/internal/client/clientconfig"
	"holdfast/internal/wire"
)

const (
	handleVersion = 1
	maxHandle     = 64 << 10 // bytes
)

// errEmptyHandle is the error for a file such as mktemp makes.
var errEmptyHandle = errors.New("the file is empty")

// A handle is the content of the file that passes a hold from one process to the next.
type handle struct {
	Version int    `json:"holdfast_handle"`
	Lock    string `json:"lock"`
	Token   string `json:"token"`
	Session string `json:"session"` // ID.SECRET
	Servers string `json:"servers"` // used unless the reader is given others
	// Released says that the lock was still held when its release began.
	Released bool `json:"released,omitempty"`

	token fence.Token
	path  string // from which it was read
}

// readHandle reads and validates a handle file. Its errors never quote the secret.
func readHandle(path string) (*handle, error) {
	h, err := parseHandle(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, exit.WithCode(exit.Missing, fmt.Errorf("--handle: %w; 'holdfast lock acquire' writes it once it holds the lock", err))
	case err != nil:
		return nil, exit.Usagef("--handle %q: %w", path, err)
	}
	return h, nil
}

func parseHandle(path string) (*handle, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil, errors.New("it is a directory")
	}
	text, err := input.ReadText(path, maxHandle)
	if err != nil {
		return nil, err
	}
	if strings.TrimSpace(text) == "" {
		return nil, errEmptyHandle
	}
	h := &handle{path: path}
	if json.Unmarshal([]byte(text), h) != nil || h.Version == 0 {
		return nil, errors.New("the file is damaged, or was not written by 'holdfast lock acquire'")
	}
	if h.Version != handleVersion {
		return nil, fmt.Errorf("the file has version %d, and this release reads version %d", h.Version, handleVersion)
	}
	if h.token, err = fence.ParseToken(h.Token); err != nil || h.token.Lock != h.Lock {
		return nil, errors.New("the file is damaged: it has no token of its lock")
	}
	id, secret, _ := strings.Cut(h.Session, ".")
	_, ok := wire.ParseID(id)
	if _, err := wire.ParseSecret(secret); err != nil || !ok {
		return nil, errors.New("the file is damaged: its session is not ID.SECRET")
	}
	if _, _, err := clientconfig.Servers(h.Servers); err != nil {
		return nil, fmt.Errorf("the file is damaged: its servers: %w", err)
	}
	return h, nil
}

// replaceableHandle checks that a handle can be written to path, so that a mistake is
// reported before the wait. It returns the handle that would be replaced, or nil.
func replaceableHandle(path string) (*handle, error) {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return nil, exit.Usagef("--handle %q: it is not a regular file", path)
	}
	old, err := readHandle(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errEmptyHandle) {
		return nil, fmt.Errorf("%w; it was not replaced", err)
	}
	f, err := createBeside(path)
	if err != nil {
		return nil, exit.WithCode(exit.Usage, err)
	}
	return old, errors.Join(f.Close(), os.Remove(f.Name()))
}

// createBeside creates a temporary file with mode 0600 in the directory of path.
func createBeside(path string) (*os.File, error) {
	f, err := os.CreateTemp(filepath.Dir(path), ".holdfast-handle-*")
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, fmt.Errorf("--handle %q: cannot write to its directory: %w", path, e.Err)
	}
	return f, err
}

// write replaces the file at path in one step, so that it never has a wider mode or only
// a part of the handle.
func (h *handle) write(path string) error {
	f, err := createBeside(path)
	if err != nil {
		return err
	}
	if err = errors.Join(json.NewEncoder(f).Encode(h), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return fmt.Errorf("--handle %q: %w", path, err)
	}
	return nil
}

// markReleased sets Released in the file. It writes in place, so that the file keeps its
// owner when an operator releases the hold.
func (h *handle) markReleased() error {
	if info, err := os.Stat(h.path); err != nil || !info.Mode().IsRegular() {
		return err
	}
	h.Released = true
	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(h.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	n, err := f.Write(append(text, '\n'))
	if err == nil {
		err = f.Truncate(int64(n))
	}
	return errors.Join(err, f.Close())
}
