//go:build !integration

package sqlgate_test

import (
	"testing"

	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) {
	runIfChild(child)
	testutil.RunMoreInParallel()
	m.Run()
}
