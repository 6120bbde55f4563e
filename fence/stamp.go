package fence

import "fmt"

// A Stamp is a token in a form that a store with conditional writes, such as MongoDB
// or DynamoDB, can compare as a string.
//
// Before it reads a document, the holder claims it by storing Value in it, provided that
// the stored stamp is absent, equals Value, or lies between Low and High. Every write
// then requires that the stored stamp still equals Value.
type Stamp struct {
	// Low and High enclose, in byte order, exactly the values of older tokens with the
	// same domain, slot and lock.
	Low, High string
	// Value is the string to store.
	Value string
}

// StampOf returns the stamp of an exclusive token. It refuses malformed, shared,
// revocation and expired tokens with the errors of [Judge].
func StampOf(t Token) (Stamp, error) {
	const gate = "stamp"
	if err := t.Validate(); err != nil {
		return Stamp{}, fmt.Errorf("stamp: %w", err)
	}
	switch {
	case t.Mode == Shared:
		return Stamp{}, &SharedError{Gate: gate, Offered: t}
	case t.Mode == Revocation:
		return Stamp{}, &RevocationError{Gate: gate, Offered: t}
	case t.Expired:
		return Stamp{}, &ExpiredError{Gate: gate, Offered: t}
	}
	// An escaped name has no "@", so one lock's prefix is never a prefix of another's.
	low := fmt.Sprintf("%s.%d.%s@", t.Domain, t.Slot, appendEscaped(nil, t.Lock))
	high := fmt.Sprintf("%s%019d", low, t.Number)
	return Stamp{Low: low, High: high, Value: high + "." + t.Incarnation.String()}, nil
}
