package httpgate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"

	"holdfast/fence"
	"holdfast/gate/door"
)

// RefusedHeader tells a gate's answers from the handler's: it names the kind,
// as in [Problem].
const RefusedHeader = "Fencing-Refused"

// Kinds of answers beside those of a door.
const (
	kindUpgrade     = "upgrade"
	kindUnreachable = "unreachable"
	kindUnanswered  = "unanswered"
)

var errUpgrade = errors.New("the gate cannot guard a connection that is upgraded: who holds it could write for ever; send single requests")

// ErrUnanswered is wrapped when a [Proxy] has sent a request on and got no whole
// answer, or when the HTTP client repeated a request and the repeat was refused:
// it may have taken effect or not.
var ErrUnanswered = errors.New("no answer from the server behind the gate")

// errUnreachable: nothing was sent.
var errUnreachable = errors.New("the server behind the gate cannot be reached")

// A Problem is the body of a refusal, as application/problem+json (RFC 9457).
// Its kind has a status of its own where clients act differently:
//
//	missing      428  send the header
//	malformed    400  no token, or two of them
//	stale        409  another holder has been here: stop
//	undrained    503  an older request is still inside: try again (Retry-After)
//	failed       503  the gate cannot keep its mark: nothing is let in
//	upgrade      501  connections that outlive a request cannot be guarded
//	unreachable  502  a proxy cannot reach its server: nothing was sent
//	unanswered   504  a proxy got no whole answer: written or not, nobody knows
//
// All others are 403: domain, lock, slot, fork, shared, revocation, expired,
// untrusted, move, bad-record.
type Problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	door.Answer
}

var statuses = map[string]int{
	door.KindMissing:            http.StatusPreconditionRequired,
	string(fence.KindMalformed): http.StatusBadRequest,
	string(fence.KindStale):     http.StatusConflict,
	door.KindUndrained:          http.StatusServiceUnavailable,
	door.KindFailed:             http.StatusServiceUnavailable,
	kindUpgrade:                 http.StatusNotImplemented,
	kindUnreachable:             http.StatusBadGateway,
	kindUnanswered:              http.StatusGatewayTimeout,
}

// describe makes a Problem of an error of d, or of this package.
func describe(d *door.Door, err error) Problem {
	p := Problem{Answer: d.Answer(err)}
	switch {
	case errors.Is(err, errUpgrade):
		p.Kind = kindUpgrade
	case errors.Is(err, errUnreachable):
		p.Kind = kindUnreachable
	case errors.Is(err, ErrUnanswered):
		p.Kind = kindUnanswered
	}
	p.Status = statuses[p.Kind]
	if p.Status == 0 {
		p.Status = http.StatusForbidden
	}
	p.Type = ArmPath + "#" + p.Kind
	p.Title = "Fencing token refused: " + p.Kind
	if p.Kind == kindUnreachable || p.Kind == kindUnanswered {
		p.Title = "No answer behind the gate: " + p.Kind
	}
	return p
}

func refuse(w http.ResponseWriter, d *door.Door, err error) {
	p := describe(d, err)
	text, err := json.Marshal(p)
	if err != nil { // strings and numbers only
		panic(err)
	}
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	h.Set("Cache-Control", "no-store")
	h.Set(RefusedHeader, p.Kind)
	if p.Status == http.StatusServiceUnavailable {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(d.Bound().Seconds()))))
	}
	w.WriteHeader(p.Status)
	_, _ = w.Write(text) // nobody is left to tell
}

// maxProblem is how much of a refusal's body is read.
const maxProblem = 64 << 10

// Refusal returns the typed error that a response stands for if a gate refused
// the request: what Door.Enter returned in the server, a [*fence.StaleError]
// for example. It is nil for any other response, whose body it leaves alone.
func Refusal(resp *http.Response) error {
	if resp.Header.Get(RefusedHeader) == "" {
		return nil
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxProblem))
	var p Problem
	if resp.Header.Get(RefusedHeader) == kindUnanswered {
		_ = json.Unmarshal(text, &p) // the outcome is unknown with or without details
		return fmt.Errorf("%w: %s", ErrUnanswered, cmp.Or(p.Detail, resp.Status))
	}
	if err != nil {
		return fmt.Errorf("refused by the gate (%s), and its answer was cut off: %w", resp.Status, err)
	}
	if err := json.Unmarshal(text, &p); err != nil {
		return fmt.Errorf("%w (%s), and its answer makes no sense: %w", fence.ErrRefused, resp.Status, err)
	}
	return p.Err()
}
