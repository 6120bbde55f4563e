package filegate

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"holdfast/fence"
	"holdfast/gate/internal/gateconf"
)

// Defaults and limits of a [Config].
const (
	// DefaultBound is the default time to wait for another writer.
	DefaultBound = 3 * time.Second
	// MaxBound is the maximum value of Config.Bound.
	MaxBound = time.Hour
	// MaxName is the maximum length of a guarded file's name, in bytes. It leaves space
	// for the longer names that the gate derives from it.
	MaxName = 200
)

// Errors returned by a gate, in addition to those of package fence. If Do fails, the
// file is unchanged, unless the error wraps ErrOutcomeUnknown.
var (
	// ErrCannotFence is wrapped by New if the location is unsafe for fencing. The message
	// gives the reason.
	ErrCannotFence = errors.New("this file cannot be fenced")
	// ErrChanged is wrapped when another writer with the same token replaced the file
	// after Do's callback read it. Call Do again.
	ErrChanged = errors.New("the file changed since it was read")
	// ErrUpdateClosed is returned by an Update after its function ended.
	ErrUpdateClosed = errors.New("update used after its function returned")
	// ErrOutcomeUnknown is wrapped when the file was replaced but could not be synced. A
	// crash may restore the old version.
	ErrOutcomeUnknown = errors.New("replaced, but not known to be on disk")
)

// Config configures a gate. Path and Lock are required.
type Config struct {
	// Path is the file to guard. It need not exist; its directory must. If it is a
	// symbolic link, its target is guarded.
	Path string
	// Lock is the lock whose tokens the gate accepts. A file is guarded for
	// one lock only.
	Lock string
	// Name identifies the gate in errors, logs and reports. Default "filegate".
	Name string
	// Slots is the lock's number of permits. Each has its own mark. Default 1.
	Slots uint32
	// AllowShared accepts shared tokens. Set it only if the file tolerates concurrent
	// writers of the same generation.
	AllowShared bool
	// Domain is the token domain to accept. By default, the first accepted token sets it.
	Domain fence.Domain
	// Bound is how long Arm, Do and Move wait for another writer. Keep it below the
	// required failover time. Default DefaultBound.
	Bound time.Duration
	// Perm is the mode of a new file, before the umask. A replacement keeps the existing
	// mode. Default 0644.
	Perm fs.FileMode
	// TrustLocks skips the file system type check. Set it only if flock excludes every
	// process that can access the file. NFS is unsupported even then.
	TrustLocks bool
	// Reporter, if not nil, receives every refusal.
	Reporter fence.Reporter
	// Logger receives a warning for each refusal. Default slog.Default().
	Logger *slog.Logger
}

func (c Config) complete() (Config, error) {
	common := gateconf.Common{Lock: c.Lock, Name: &c.Name, Slots: &c.Slots, Bound: &c.Bound, Logger: &c.Logger}
	if err := common.Complete("filegate", DefaultBound, MaxBound); err != nil {
		return c, err
	}
	if c.Perm == 0 {
		c.Perm = 0o644
	}
	switch {
	case c.Path == "":
		return c, fmt.Errorf("%w: filegate: no Path", fence.ErrMalformed)
	case c.Perm&^fs.ModePerm != 0:
		return c, fmt.Errorf("%w: filegate: Perm is %v: want permission bits only", fence.ErrMalformed, c.Perm)
	}
	return c, nil
}

// resolve returns the directory and the name of the file to guard, so that all
// who mean one file by whatever links agree.
func resolve(path string) (dir, base string, err error) {
	if path, err = filepath.Abs(path); err != nil {
		return "", "", err
	}
	dir, base = filepath.Split(path)
	whole, missing := filepath.EvalSymlinks(path)
	if missing == nil {
		dir, base = filepath.Split(whole)
	} else if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return "", "", fmt.Errorf("filegate: the directory of the file to guard must exist: %w", err)
	}
	if to, err := os.Readlink(filepath.Join(dir, base)); err == nil && errors.Is(missing, fs.ErrNotExist) {
		// What the link leads to need not exist either.
		if !filepath.IsAbs(to) {
			to = dir + string(filepath.Separator) + to
		}
		parent, name := filepath.Split(to) // Dir would shorten link/.. to nothing
		if parent, err = filepath.EvalSymlinks(parent); err != nil {
			return "", "", fmt.Errorf("filegate: the directory of the file to guard must exist: %w", err)
		}
		return resolve(filepath.Join(parent, name))
	}
	if base == "" || base == "." || len(base) > MaxName {
		return "", "", fmt.Errorf("%w: filegate: the name of the file has %d bytes: want 1–%d", fence.ErrMalformed, len(base), MaxName)
	}
	return filepath.Clean(dir), base, nil
}
