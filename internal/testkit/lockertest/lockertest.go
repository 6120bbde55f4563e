// Package lockertest ends the lockers of tests.
package lockertest

import (
	"context"

	"holdfast/internal/client/locker"
)

// A Closer is a locker, or a client that has one.
type Closer interface {
	Close(context.Context) error
}

// Close closes c and frees the grants that the test has left unreleased. A plain Close would go on
// renewing them, and its connections would outlast the test.
func Close(c Closer) error { return c.Close(locker.FreeingGrants(context.Background())) }
