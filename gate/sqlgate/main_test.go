//go:build !integration

package sqlgate_test

import "testing"

func TestMain(m *testing.M) {
	runIfChild(child)
	m.Run()
}
