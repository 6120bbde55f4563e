package pgruns

import (
	"context"
	"errors"
	"fmt"
)

// ReadOrigin returns the origin of this store's clients. schema/origins.sql says what that is.
func (s Store) ReadOrigin(ctx context.Context) (origin string, err error) {
	err = s.Query(ctx, &origin, `SELECT to_json(@.holdfast_origin($1::text))`, s.Origin)
	return origin, err
}

// Schemas are the application's schemas in the address of a run, and in the caller's. Both are empty
// unless they are known to belong to two applications.
type Schemas struct{ Run, Own string }

// ErrOtherSchema is wrapped by the error of [Schemas.Check].
var ErrOtherSchema = errors.New("all schemas of a database share its locks")

// Check fails if another application has used a key.
func (s Schemas) Check(key string) error {
	if s.Run == s.Own {
		return nil
	}
	return fmt.Errorf("key %q was not run in schema %q, because a run in schema %q has used it: %w; "+
		"give two environments different lock names, or give both addresses of one application the same schema parameter",
		key, s.Own, s.Run, ErrOtherSchema)
}
