package s3gate_test

import (
	"testing"

	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) {
	testutil.RunInParallel(5) // the tests mostly wait
	m.Run()
}
