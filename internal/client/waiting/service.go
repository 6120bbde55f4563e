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
