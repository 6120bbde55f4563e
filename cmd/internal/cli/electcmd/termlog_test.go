package electcmd

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"holdfast"
	"holdfast/elect"
	"holdfast/engine/memlock"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
)

// The command prints why a term has ended, so the elector's warning would repeat it.
func TestWithoutTermsDropsTheElectorsWarning(t *testing.T) {
	service := memlock.New(nil)
	defer service.Close()
	locker := testutil.Must(holdfast.NewFencedLocker(service.Driver(), nil))(t)
	defer locker.Close(t.Context())
	logger, log := logtest.New()
	elector := testutil.Must(elect.New(locker, "a", &elect.Options{StopOnFailure: true, Logger: slog.New(withoutTerms{logger.Handler()})}))(t)
	_ = elector.Run(t.Context(), func(context.Context, *holdfast.Grant) error { return errors.New("exit code 1") })
	if got := log.String(); !strings.Contains(got, "became primary") || strings.Contains(got, "exit code 1") {
		t.Errorf("the log has:\n%s", got)
	}
}
