package waitcases

import "testing"

// A Poll is a case of poll-pauses.json, which describes its fields. Times are in milliseconds.
type Poll struct {
	Name    string
	Turn    uint64 `json:",string"`
	Locks   int
	Pause   float64
	Answers []struct {
		Number            uint64 `json:",string"`
		At, Held, Waiters int
	}
}

// Polls returns the cases of poll-pauses.json. root is the repository's folder.
func Polls(t testing.TB, root string) []Poll {
	return read[Poll](t, root, "poll-pauses.json", "cases")
}
