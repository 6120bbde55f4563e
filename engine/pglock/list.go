package pglock

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"

	"holdfast/internal/driver"
)

// An entry is a call in a list. Its fields are those that pgruns/schema/lists.sql reads.
type entry struct {
	Action  string `json:"action"`
	Session string `json:"session,omitzero"`
	Lane    uint32 `json:"lane"`
	N       int64  `json:"n"`
	Lock    string `json:"lock,omitzero"`

	// The terms of an acquire.
	OnlyTry     bool   `json:"only_try,omitzero"`
	Permits     uint32 `json:"permits,omitzero"`
	Shared      bool   `json:"shared,omitzero"`
	AwaitsLimit bool   `json:"awaits_limit,omitzero"`
	MaxHoldMs   int64  `json:"max_hold_ms,omitzero"`
	Kind        string `json:"kind,omitzero"`
	*runTerms

	// The rest is about a grant.
	Number   uint64 `json:"number,omitzero"`
	Used     bool   `json:"used,omitzero"`
	Failed   bool   `json:"failed,omitzero"`
	ExitCode *int32 `json:"exit_code,omitzero"`
	Signal   string `json:"signal,omitzero"`
}

// runTerms are those of an acquire with a key.
type runTerms struct {
	Key          string `json:"key"`
	RetryFailed  bool   `json:"retry_failed,omitzero"`
	AwaitOutcome bool   `json:"await_outcome,omitzero"`
	WillConfirm  bool   `json:"will_confirm"`
	RememberMs   int64  `json:"remember_ms"`
	Schedule     string `json:"schedule,omitzero"`
	Origin       string `json:"origin"`
}

// The statements that serve the list in $1. The second waits for a mutex only as long as $2 says.
const (
	loneSQL  = `SELECT @.holdfast_serve($1::jsonb)` + commitColumns
	batchSQL = loneSQL + ` FROM set_config('lock_timeout', $2::text, true)`
)

// entryOf returns the entry of an action on one of the session's requests.
func (s *session) entryOf(action string, id driver.RequestID, lock string) entry {
	return entry{Action: action, Session: s.id, Lane: id.Lane, N: int64(id.N), Lock: lock}
}

// callInList makes a call as an entry of a list. c lacks only what follows from the entry.
func (e *engine) callInList(ctx context.Context, own entry, c call) (a answer, err error) {
	c.function = own.Action
	c.lock = own.Lock
	if c.entry, err = json.Marshal(&own); err != nil {
		return a, &driver.Error{Kind: driver.Invalid, Outcome: driver.No, Err: err}
	}
	return e.call(ctx, c)
}

// listOf returns the JSON array of some entries.
func listOf(entries ...[]byte) string { return "[" + string(bytes.Join(entries, []byte(","))) + "]" }

// splitResult returns the result of each of a list's calls.
func splitResult(r result, count int) ([]result, error) {
	var answers []jsontext.Value
	if err := json.Unmarshal(r, &answers, jsontext.AllowInvalidUTF8(true)); err != nil {
		return nil, err
	}
	if len(answers) != count {
		return nil, fmt.Errorf("a list of %d calls returned %d answers", count, len(answers))
	}
	results := make([]result, count)
	for i, answer := range answers {
		if answer.Kind() != jsontext.KindNull {
			results[i] = result(answer)
		}
	}
	return results, nil
}
