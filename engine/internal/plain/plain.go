// Package plain validates the requests of engines that take no options.
package plain

import (
	"fmt"

	"golang.org/x/text/unicode/norm"

	"holdfast/driver"
	"holdfast/fence"
)

// Check returns the error with which the named engine refuses req, or nil.
func Check(engine string, req driver.AcquireRequest) error {
	e := &driver.Error{Kind: driver.Invalid, Outcome: driver.No, Lock: req.Lock}
	switch err := fence.ValidateLockName(req.Lock); {
	case req.Extension != nil:
		e.Msg = fmt.Sprintf("options of engine %s do not work here: %s takes no engine options", req.Extension.Engine(), engine)
	case err != nil:
		e.Err = err
	case !norm.NFC.IsNormalString(req.Lock):
		e.Msg = fmt.Sprintf("lock name %q is not in Unicode normal form C: normalise it first", req.Lock)
	default:
		return nil
	}
	return e
}
