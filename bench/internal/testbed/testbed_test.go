//go:build integration

package testbed

import "testing"

func TestMeasureSync(t *testing.T) {
	c, err := measureSync(t.TempDir())
	if err != nil || c.p50 > c.p99 {
		t.Errorf("got %+v, %v", c, err)
	}
}
