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

// A Rest says how long a waiter that is far back need not poll. Its times are in milliseconds.
type Rest struct {
	Name                       string
	Average, Held, Ahead, Rest int
}

// Rests returns the cases of poll-rests.json.
func Rests(t testing.TB, root string) []Rest {
	return read[Rest](t, root, "poll-rests.json", "cases")
}
