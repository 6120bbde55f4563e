//go:build integration && linux

package commandtest

import "testing"

// Every local user could read these passwords for as long as the job ran.
func TestNoProcessShowsAPassword(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	// The script prints the arguments of its ancestors: two runs, and their guardians.
	s.setenv("HOLDFAST_SERVER=", `SCRIPT=pid=$$; for _ in 1 2 3 4; do pid=$(awk '/^PPid/ {print $2}' /proc/$pid/status); tr '\0' ' ' </proc/$pid/cmdline; echo; done`)
	s.sh(`holdfast run outer --ttl 5m --engine "$DATABASE_URL" --arm "postgres=$DATABASE_URL" -- \
holdfast run inner --ttl 5m "--engine=$DATABASE_URL" -- sh -c 'eval "$SCRIPT"'`).expect(0, "run outer --ttl 5m --engine postgres://xxx", "xxx@localhost")
}
