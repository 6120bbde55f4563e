package gateopen

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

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
		return nil, nil, err
	}
	return g, func() {}, nil
}

// findFileGate looks for the gate's directory beside the file that path leads
// to. The file itself may not exist yet.
func findFileGate(path string) error {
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
	_, err := os.Stat(dir + "." + name + ".holdfast")
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w beside %s", errNoGate, path)
	}
	return err
}
