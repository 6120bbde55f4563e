package pglock

import "testing"

// With fewer than three connections, an acquire and a release could leave none for keepalives.
func TestPoolLimit(t *testing.T) {
	for setting, want := range map[string]int{"": 10, "1": 3, "2": 3, "3": 3, "7": 7, "100": 10} {
		if got, err := poolLimit(setting); got != want || err != nil {
			t.Errorf("%q: got %d and error %v, want %d", setting, got, err, want)
		}
	}
	for _, setting := range []string{"0", "-1", "2.5", "many"} {
		if _, err := poolLimit(setting); err == nil {
			t.Errorf("%q was accepted", setting)
		}
	}
}
