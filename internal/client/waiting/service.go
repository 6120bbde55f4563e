package waiting

import "holdfast/internal/driver"

// KindOfRun classifies the refusal of a key that has this run.
func KindOfRun(run *driver.Run) Kind {
	switch run.Outcome {
	case driver.RunRunning:
		return KeyRunning
	case driver.RunSucceeded:
		return KeySucceeded
	}
	return KeyUndone
}

// MayHaveRefunded reports whether the refund of a key or a period may have taken effect although it
// has failed with err. Its grant must then not be used, and the refund is repeated. Otherwise the
// service has no refunds.
func MayHaveRefunded(err error) bool {
	kind := driver.KindOf(err)
	return err != nil && kind != driver.Unsupported && kind != driver.Denied
}
