//go:build !integration

package sqlgate_test

import (
	"testing"

	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) {
	runIfChild(child)
	testutil.RunInParallel(5) // the tests mostly wait
	m.Run()
}
