// Package runoption lets the command line ask any engine for a run, with terms that the engines'
// public options leave out.
package runoption

import (
	"holdfast"
	"holdfast/internal/client/runs"
)

// Option is an acquire option that the Holdfast client's Acquire can merge with its own.
type Option struct {
	holdfast.HoldOption
	Request *runs.Request
}

// New returns the option for a request.
func New(r *runs.Request) Option { return Option{holdfast.WithExtension(r), r} }
