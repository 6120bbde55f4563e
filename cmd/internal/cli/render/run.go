package render

import (
	"cmp"
	"fmt"
	"time"

	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
)

// RunJSON is the JSON form of a remembered run.
type RunJSON struct {
	Key          string `json:"key"`
	Outcome      string `json:"outcome"` // running, succeeded, failed, lost or not-started
	Attempts     int    `json:"attempts"`
	Grant        string `json:"grant"`
	Session      string `json:"session"`
	Label        string `json:"label"`
	Host         string `json:"host"`
	Started      string `json:"started"` // time of day at the leader, RFC 3339
	StartedAgoMS int64  `json:"started_ago_ms"`
	Schedule     string `json:"schedule,omitempty"`
	// The remaining fields are absent while it is running.
	Ended      string   `json:"ended,omitempty"`
	EndedAgoMS *int64   `json:"ended_ago_ms,omitempty"`
	ForgetInMS *int64   `json:"forget_in_ms,omitempty"`
	ExitCode   *int     `json:"exit_code,omitempty"`
	Signal     string   `json:"signal,omitempty"`
	Cause      string   `json:"cause,omitempty"`    // why it was lost
	Reason     string   `json:"reason,omitempty"`   // why it did not start
	Previous   *RunJSON `json:"previous,omitempty"` // the attempt before this one
}

// ToRunJSON converts a run.
func ToRunJSON(r cluster.Run) RunJSON {
	out := RunJSON{
		Key: r.Key, Outcome: r.Outcome, Attempts: r.Attempts, Grant: output.Number(r.Grant), Session: output.Number(r.SessionID),
		Label: r.Label, Host: r.Host, Started: r.Started.Format(time.RFC3339Nano), StartedAgoMS: output.Millis(r.StartedAgo), Cause: r.Cause, Reason: r.Reason,
		Schedule: r.Schedule,
	}
	if r.Previous != nil {
		out.Previous = new(ToRunJSON(*r.Previous))
	}
	if r.Outcome != cluster.RunRunning {
		out.Ended, out.EndedAgoMS, out.ForgetInMS = r.Ended.Format(time.RFC3339Nano), output.OptionalMillis(&r.EndedAgo), output.OptionalMillis(&r.ForgetIn)
	}
	if r.Exit != nil {
		out.ExitCode, out.Signal = &r.Exit.Code, r.Exit.Signal
	}
	return out
}

var lossCauses = map[string]string{
	"expired": "its lease expired", "ended": "its session was closed", "operator": "ended by an operator",
	"max-hold": "it reached its maximum hold", "restored": "the service was restored",
}

// RunText says how, when and where a run ended.
func RunText(r cluster.Run) string {
	const layout = time.DateTime + " MST"
	text := fmt.Sprintf("%q is running since %s (%s)", r.Key, r.Started.Local().Format(layout), output.Duration(r.StartedAgo))
	if verb := output.Printable(r.Outcome); r.Outcome != cluster.RunRunning {
		switch r.Outcome {
		case cluster.RunLost:
			verb = "lost its lock"
		case cluster.RunNotStarted:
			verb = "could not start"
		}
		text = fmt.Sprintf("%q %s at %s (%s ago)", r.Key, verb, r.Ended.Local().Format(layout), output.Duration(r.EndedAgo))
	}
	if r.SessionID != 0 || r.Label != "" { // only the latest runs keep their holder
		text += ", run by " + output.HolderName(r.Label, r.Host, r.SessionID)
	}
	if r.Attempts > 1 {
		text += fmt.Sprintf(", attempt %d", r.Attempts)
	}
	if r.Reason != "" {
		text += ": " + output.Printable(r.Reason)
	}
	if r.Cause != "" {
		text += ", " + cmp.Or(lossCauses[r.Cause], output.Printable(r.Cause))
	}
	if e := r.Exit; e != nil && *e != (cluster.Exit{}) {
		text += fmt.Sprintf(", exit code %d", e.Code)
		if e.Signal != "" {
			text += " after " + output.Printable(e.Signal)
		}
	}
	return text
}
