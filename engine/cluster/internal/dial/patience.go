package dial

import "time"

// Urgency says how soon a client needs a server.
type Urgency int

const (
	// Prompt is the ordinary search: a caller waits, or the leases are short or already lost.
	Prompt Urgency = iota
	// Patient means that the client only renews leases, and they leave time to await a busy server.
	Patient
	// Expiring means that the client only renews leases, and one of them is about to end.
	Expiring
)

// Patience is what the client's leases allow a search.
type Patience struct {
	Urgency Urgency
	// Left is how much longer the client may await one server before it tries another. It is
	// positive if Urgency is [Patient], and 0 otherwise.
	Left time.Duration
}

func (d *Dialer) isPatient() bool { return d.Patience().Urgency == Patient }
