//go:build integration

package service

import "testing"

func TestMinutelyJobOver400Days(t *testing.T) {
	followFleet(t, minutely, "2027-01-05", 400, every(37, 0, mishapCount))
}
