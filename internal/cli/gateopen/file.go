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
	path := p.Place
	if whole, err := filepath.EvalSymlinks(path); err == nil {
		path = whole // the record is beside the file itself
	}
	room := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".holdfast")
	if _, err := os.Stat(room); errors.Is(err, os.ErrNotExist) {
		return nil, nil, fmt.Errorf("%w beside %s", errNoGate, p.Place)
	} else if err != nil {
		return nil, nil, err
	}
	g, err := filegate.New(ctx, filegate.Config{Path: p.Place, Lock: p.Lock, Name: "file", Slots: p.Slots, AllowShared: true, TrustLocks: p.TrustLocks, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, err
	}
	return g, func() {}, nil
}
