package s3gate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"

	"holdfast/gate/s3gate/internal/streaming"
)

// checkAdoptable refuses a plain object with a setting that the gate's puts would drop. It
// compares the object with a temporary one, which shows what the bucket gives to every put.
func (g *Gate) checkAdoptable(ctx context.Context) error {
	s, ok := g.store.(streaming.Store)
	if !ok {
		return errors.New("a custom Store cannot show the tags, ACL and encryption that it would lose: use holdfast gate init --adopt")
	}
	reference := g.key + ".holdfast-probe-" + rand.Text()
	if err := g.upload(ctx, reference, []byte("reference")); err != nil {
		return err
	}
	defer func() { _ = g.store.Delete(ctx, reference) }() // what is left harms nobody
	for _, setting := range []struct {
		name   string
		read   func(ctx context.Context, key string) (string, error)
		remedy string
	}{
		{"tags", s.Tags, "remove them"},
		{"ACL", s.ACL, "grant that access in the bucket's policy, and reset the ACL"},
		{"encryption", s.Encryption, "make that the bucket's default, or upload the object again without it"},
	} {
		usual, err := setting.read(ctx, reference)
		if isUnsupported(err) {
			continue
		}
		own, ownErr := setting.read(ctx, g.key)
		if err := errors.Join(err, ownErr); err != nil {
			return fmt.Errorf("read its %s, which needs s3:GetObject, s3:GetObjectTagging and s3:GetObjectAcl: %w", setting.name, err)
		}
		if own != "" && own != usual {
			return fmt.Errorf("it would lose its %s (%s): %s", setting.name, own, setting.remedy)
		}
	}
	return nil
}

// isUnsupported reports whether the store lacks a feature. Such a store rejects the request, or
// answers with the object, which the client cannot parse.
func isUnsupported(err error) bool {
	if e, ok := errors.AsType[*AnswerError](err); ok {
		switch e.Status {
		case http.StatusOK, http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusNotImplemented:
			return true
		}
		return false
	}
	_, isNetwork := errors.AsType[net.Error](err)
	return err != nil && !isNetwork && !errors.Is(err, context.Canceled)
}
