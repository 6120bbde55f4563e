//go:build integration

package foreign

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) {
	testutil.RunInParallel(2) // this process relays all traffic of each test's servers
	drivertest.UseTestResolver()
	m.Run()
}

var check = testutil.Check

// openURL makes a locker as the CLI does.
func openURL(t testing.TB, url string, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
	s, err := Parse(url, nil)
	if err != nil {
		return nil, err
	}
	line, err := s.Open(t.Context(), o)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = lockertest.Close(line) })
	return line.Efficiency, nil
}

// connectors returns library, and a connector for URLs of the given format.
func connectors(format string, library drivertest.Connector) map[string]drivertest.Connector {
	return map[string]drivertest.Connector{
		"URL": func(t testing.TB, endpoints []string, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
			return openURL(t, fmt.Sprintf(format, strings.Join(endpoints, ",")), o)
		},
		"library": closing(library),
	}
}

// closing makes the lockers of connect end with their test.
func closing(connect drivertest.Connector) drivertest.Connector {
	return func(t testing.TB, endpoints []string, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
		l, err := connect(t, endpoints, o)
		if err == nil {
			t.Cleanup(func() { _ = lockertest.Close(l) })
		}
		return l, err
	}
}

func efficiency(l *holdfast.FencedLocker, err error) (*holdfast.EfficiencyLocker, error) {
	if err != nil {
		return nil, err
	}
	return l.Efficiency(), nil
}

// lockOnce acquires and releases the lock "a". A client that retries meets the
// deadline, because it would give up only after the TTL or the open timeout.
func lockOnce(t testing.TB, url string) error {
	l, err := openURL(t, url, &holdfast.Options{TTL: time.Minute, OpenTimeout: time.Minute})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return l.Run(ctx, "a", func(context.Context, *holdfast.Hold) error { return nil })
}

// wantRefusal checks that a mistake is reported without retries, with its cause.
func wantRefusal(t *testing.T, url string, kind error, cause string) {
	t.Helper()
	err := lockOnce(t, url)
	matches := errors.Is(err, kind) || kind == holdfast.ErrDenied && driver.KindOf(err) == driver.Denied
	if !matches || errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), cause) {
		t.Errorf("%s: %v; want %q and %q", url, err, kind, cause)
	}
	t.Log(err)
}
