package pgruns

import (
	"cmp"
	"context"

	"holdfast/internal/base/jobtime"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/driver"
)

// ReportStartFailure makes a key count as failed, unless it has succeeded. The key stays free.
func (s Store) ReportStartFailure(ctx context.Context, name string, f driver.StartFailure) error {
	if err := s.Require(ctx); err != nil {
		return err
	}
	const statement = `SELECT @.holdfast_start_failed($1::text, $2::text, $3::text, $4::text, $5::text, $6::bigint)`
	remember := cmp.Or(f.Remember, jobtime.DefaultRemember).Milliseconds()
	err := s.Query(ctx, nil, statement, name, f.Key, f.Label, f.Host, f.Reason, remember)
	if pgsetup.IsUntranslatable(err) {
		ascii := pgsetup.ASCII
		return s.Query(ctx, nil, statement, name, f.Key, ascii(f.Label), ascii(f.Host), ascii(f.Reason), remember)
	}
	return err
}
