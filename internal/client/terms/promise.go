package terms

// A Promise lets this module's own code, which calls a function between an acquire and a release,
// be treated like the locker's Run. It is passed as an extension, but reaches no engine.
type Promise uint8

const (
	// ReportsOutcome says that the release tells whether the work has failed, however it ends.
	// Without it, a plain acquire refuses a job.
	ReportsOutcome Promise = 1 << iota
	// StopsWork says that the grant's context ends the work, and that the release follows. Close
	// keeps the lock until then.
	StopsWork
)

// Engine implements [driver.Extension].
func (Promise) Engine() string { return "holdfast" }
