package gateopen

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"holdfast/cmd/internal/cli/output"
	"holdfast/gate/filegate"
)

func openFile(ctx context.Context, p Config) (Gate, func(), error) {
	if !p.Create {
		if err := findFileGate(p.Place); err != nil {
			return nil, nil, err
		}
	}
	g, err := filegate.New(ctx, filegate.Config{Path: p.Place, Lock: p.Lock, Name: "file", Slots: p.Slots, AllowShared: true, TrustLocks: p.TrustLocks, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, adaptTrustAdvice(err, p.hasTrustFlag)
	}
	return g, func() {}, nil
}

// An untrustedError is the file gate's refusal of a file system whose locks may not exclude all writers.
type untrustedError interface {
	error
	Unwrap() error // the refusal without the advice to trust them
	TrustCondition() string
}

// adaptTrustAdvice replaces the library's advice to set TrustLocks with the command's flag, or
// drops it if the command has none.
func adaptTrustAdvice(err error, hasFlag bool) error {
	untrusted, ok := errors.AsType[untrustedError](err)
	switch {
	case !ok:
		return err
	case hasFlag:
		return fmt.Errorf("%w, or give --trust-locks %s", untrusted.Unwrap(), untrusted.TrustCondition())
	}
	return untrusted.Unwrap()
}

// CreateFile opens or creates the gate of a file.
func CreateFile(ctx context.Context, path, lock string) (Named, error) {
	g, _, err := openFile(ctx, Config{Place: path, Lock: lock, Create: true})
	return Named{Flag: "--output", Name: output.Label("file " + path), Gate: g, place: path}, err
}

// stateDirectory returns the gate's directory beside the file that path leads
// to. Neither needs to exist.
func stateDirectory(path string) string {
	const maxLinks = 40
	dir, name := filepath.Split(path)
	for range maxLinks {
		target, err := os.Readlink(dir + name)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = dir + target
		}
		dir, name = filepath.Split(target)
	}
	return dir + "." + name + ".holdfast"
}

func findFileGate(path string) error {
	_, err := os.Stat(stateDirectory(path))
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w beside %s", errNoGate, path)
	}
	return err
}
