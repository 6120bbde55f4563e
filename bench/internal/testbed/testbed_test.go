//go:build integration

package testbed

import (
	"os"
	"testing"
)

func TestMeasureSync(t *testing.T) {
	c, err := measureSync(t.TempDir())
	if err != nil || c.p50 > c.p99 {
		t.Errorf("got %+v, %v", c, err)
	}
}

func TestReadMemory(t *testing.T) {
	now, peak, err := ReadMemory(os.Getpid())
	if err != nil || now < 1e6 || peak < now {
		t.Errorf("got %d, %d, %v", now, peak, err)
	}
}
