package pgruns

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"holdfast/internal/driver"
)

// A Presence says which engine a schema has.
type Presence string

// The results of query/presence.sql.
const (
	Nothing   Presence = "nothing"
	Installed Presence = "installed" // perhaps only in part, or in another revision
	Old       Presence = "old"       // of 0.15.0 or earlier
)

// Presence reads only the catalogue. Its errors are not classified.
func (s Store) Presence(ctx context.Context) (p Presence, err error) {
	defer s.Sharing.Reserve()()
	err = s.DB.QueryRowContext(ctx, PresenceSQL("$1"), pgx.QueryExecModeExec, s.Schema).Scan(&p)
	return p, err
}

// Exists reports whether the schema has an engine, and refuses an old one, whose locks and jobs would
// otherwise seem absent. Its errors have the kinds of package driver.
func (s Store) Exists(ctx context.Context) (bool, error) {
	p, err := s.classifiedPresence(ctx)
	if err != nil {
		return false, err
	}
	if p == Old {
		return false, needsMigration(s.Schema)
	}
	return p == Installed, nil
}

// IsOld reports whether the schema has an engine of 0.15.0 or earlier. Its errors have the kinds of package driver.
func (s Store) IsOld(ctx context.Context) (bool, error) {
	p, err := s.classifiedPresence(ctx)
	return p == Old, err
}

func (s Store) classifiedPresence(ctx context.Context) (p Presence, err error) {
	err = s.Query(ctx, &p, "SELECT to_json(("+PresenceSQL("$1")+"))", s.Schema)
	return p, err
}

func needsMigration(schema string) error {
	flag := ""
	if schema != "holdfast" {
		flag = " --schema " + schema
	}
	return unsupported(strings.ReplaceAll(NeedsMigration, "%", "%s"), schema, flag)
}

func unsupported(format string, args ...any) error {
	return &driver.Error{Kind: driver.Unsupported, Outcome: driver.No, Msg: fmt.Sprintf(format, args...)}
}
