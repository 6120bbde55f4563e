package electcmd

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/elect"
)

// HealthJSON is the response of the probes. Field names are stable.
type HealthJSON struct {
	Election    string `json:"election"`
	Standing    bool   `json:"standing"` // primary or queued
	Primary     bool   `json:"primary"`
	State       string `json:"state"`
	StateMS     int64  `json:"state_ms"`         // how long
	OutMS       int64  `json:"out_ms,omitempty"` // how long neither primary nor queued
	Why         string `json:"why,omitempty"`    // it is not campaigning
	TokenNumber string `json:"token_number,omitempty"`
	Offices     string `json:"offices"` // terms as primary so far
}

// serveHealth serves the probes in the background until the process exits.
func (r *campaign) serveHealth(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return exit.WithCode(exit.Failure, fmt.Errorf("--health-listen: %w", err))
	}
	mux := http.NewServeMux()
	answer := func(ok func(elect.Standing, error) bool) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			s, err := r.status()
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Cache-Control", "no-store")
			if !ok(s, err) {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_ = output.JSON(w, toHealthJSON(r.Name, s))
		}
	}
	mux.HandleFunc("GET /standing", answer(func(_ elect.Standing, err error) bool { return err == nil }))
	mux.HandleFunc("GET /primary", answer(func(s elect.Standing, _ error) bool { return s.State == elect.InOffice }))
	srv := &http.Server{Handler: mux, ReadTimeout: 5 * time.Second, WriteTimeout: 5 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 8 << 10}
	go func() {
		if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			r.Stderr.Printf("--health-listen: %v", err)
		}
	}()
	r.Stderr.Printf("serving probes at http://%s/standing and /primary", l.Addr())
	return nil
}

func toHealthJSON(name string, s elect.Standing) HealthJSON {
	out := HealthJSON{
		Election: name, Standing: s.Stands(), Primary: s.State == elect.InOffice, State: s.State.String(),
		StateMS: output.Millis(s.For), OutMS: output.Millis(s.Out), Offices: output.Number(s.Offices),
	}
	if s.Why != nil {
		out.Why = exit.Message(s.Why)
	}
	if !s.Token.IsZero() {
		out.TokenNumber = output.Number(s.Token.Number)
	}
	return out
}
