package platform

// UntrustedLocks is the refusal of a file system whose locks may not exclude all writers. The library
// and the command have different names for the setting that accepts it.
type UntrustedLocks struct {
	Err       error  // ends with the remedy that needs no trust
	Condition string // completes "or set TrustLocks"
}

// Error implements error.
func (e *UntrustedLocks) Error() string { return e.Err.Error() + ", or set TrustLocks " + e.Condition }

// Unwrap returns Err.
func (e *UntrustedLocks) Unwrap() error { return e.Err }
