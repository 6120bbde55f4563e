package fence

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// MaxLockName is the maximum length of a lock name, in bytes.
const MaxLockName = 512

// MaxNumber is the highest token number: 15 bits of epoch and 48 bits of
// counter, so that it fits a signed 64-bit integer everywhere.
const MaxNumber = 1<<63 - 1

// EpochShift is the number of bits below the epoch in a token number:
// number = epoch << EpochShift + counter.
const EpochShift = 48

// A Domain identifies one sequence of token numbers. Numbers from different domains
// are not comparable. A lock service chooses its domain at random during bootstrap.
// The zero Domain is invalid.
type Domain [16]byte

// String returns the domain as 32 lower-case hexadecimal digits.
func (d Domain) String() string { return hex.EncodeToString(d[:]) }

// ParseDomain is the inverse of [Domain.String]; it accepts nothing else.
func ParseDomain(s string) (Domain, error) {
	var d Domain
	if len(s) != 2*len(d) || s != strings.ToLower(s) {
		return d, fmt.Errorf("%w: invalid domain: want %d lower-case hexadecimal digits", ErrMalformed, 2*len(d))
	}
	if _, err := hex.Decode(d[:], []byte(s)); err != nil {
		return Domain{}, fmt.Errorf("%w: invalid domain: want %d lower-case hexadecimal digits", ErrMalformed, 2*len(d))
	}
	return d, nil
}

// An Incarnation distinguishes services that have issued tokens in the same domain.
// It is chosen at random at bootstrap and at each restore. Two tokens with the same
// number and different incarnations indicate a forked domain.
type Incarnation uint64

// String returns the incarnation as 16 lower-case hexadecimal digits.
func (i Incarnation) String() string { return fmt.Sprintf("%016x", uint64(i)) }

// Mode is the kind of access that a token grants.
type Mode uint8

// The modes of a token. The zero Mode is not valid.
const (
	// Exclusive is the token of the only holder of its slot.
	Exclusive Mode = iota + 1
	// Shared is the token of a group of concurrent holders, called a generation.
	Shared
	// Revocation is a token that is never granted. It can arm a gate but cannot write.
	Revocation
)

// String returns the mode's letter in a token's text form.
func (m Mode) String() string {
	switch m {
	case Exclusive:
		return "x"
	case Shared:
		return "s"
	case Revocation:
		return "r"
	}
	return fmt.Sprintf("Mode(%d)", uint8(m))
}

// A Token is the fencing token of a grant: a monotonically increasing number and the
// scope in which it applies. Tokens are comparable and safe to copy. The zero Token
// is invalid.
type Token struct {
	Domain      Domain
	Incarnation Incarnation
	Lock        string // the lock's name
	Slot        uint32 // semaphore permit; 0 for a plain lock
	Mode        Mode
	Number      uint64 // 1 … MaxNumber; the number of the first grant of the generation
	// Expired is set by a [Verifier] if the token's signature has expired. Such a token
	// may equal a gate's mark but never raises it, so safety does not depend on the
	// gate's clock. Lock services never set it.
	Expired bool
}

// ErrMalformed is wrapped by every error about a token, domain or lock name
// that is not well formed.
var ErrMalformed = errors.New("malformed")

// MaxTokenText is the length in bytes of the longest text form of a token.
const MaxTokenText = len("9223372036854775807@") + 32 + len(".") + 16 + len(".x4294967295e.") + 3*MaxLockName

// Compare orders two tokens for the same domain, lock and slot. The result is -1 if t
// is older than o (a gate that has seen o refuses t), 0 if they belong to the same
// generation, and +1 if t is newer. It returns 0 and false if the domains, locks or
// slots differ, or if equal numbers have different incarnations (a forked domain).
//
// The mode is ignored: shared holders of one generation compare equal, and a
// revocation token is ordered like any other.
func (t Token) Compare(o Token) (order int, ok bool) {
	switch {
	case t.Domain != o.Domain || t.Lock != o.Lock || t.Slot != o.Slot:
		return 0, false
	case t.Number < o.Number:
		return -1, true
	case t.Number > o.Number:
		return 1, true
	}
	return 0, t.Incarnation == o.Incarnation
}

// Epoch returns the epoch part of the number.
func (t Token) Epoch() uint64 { return t.Number >> EpochShift }

// IsZero reports whether t is the zero Token.
func (t Token) IsZero() bool { return t == Token{} }

// Validate returns an error that wraps [ErrMalformed] unless every field of t
// is in range.
func (t Token) Validate() error {
	switch {
	case t.IsZero():
		return fmt.Errorf("%w: no fencing token", ErrMalformed)
	case t.Domain == Domain{}:
		return fmt.Errorf("%w: token has no domain", ErrMalformed)
	case t.Mode < Exclusive || t.Mode > Revocation:
		return fmt.Errorf("%w: token has unknown mode %d", ErrMalformed, t.Mode)
	case t.Number == 0 || t.Number > MaxNumber:
		return fmt.Errorf("%w: token number %d is outside 1 to %d", ErrMalformed, t.Number, uint64(MaxNumber))
	}
	return ValidateLockName(t.Lock)
}

// ValidateLockName returns an error that wraps [ErrMalformed] unless name is 1 to 512
// bytes of UTF-8 without control characters.
//
// The service also requires Unicode normalization form C and rejects invisible
// characters (format characters, line and paragraph separators, variation selectors
// and fillers). Gates must not apply those rules, because they vary between Unicode
// versions and every gate must be able to read every issued token. Gates compare
// names byte by byte, and a token's text form is always printable ASCII.
func ValidateLockName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: lock name is empty: want 1–%d bytes", ErrMalformed, MaxLockName)
	case len(name) > MaxLockName:
		return fmt.Errorf("%w: lock name has %d bytes: want 1–%d", ErrMalformed, len(name), MaxLockName)
	case !utf8.ValidString(name):
		return fmt.Errorf("%w: lock name %q is not UTF-8", ErrMalformed, clip(name))
	}
	for _, r := range name {
		if r < 0x20 || (r >= 0x7f && r < 0xa0) {
			return fmt.Errorf("%w: lock name %q has the control character %U", ErrMalformed, clip(name), r)
		}
	}
	return nil
}

// String returns the text form of t, as used in headers, database session settings,
// environment variables and JSON:
//
//	33@<domain>.<incarnation>.<mode><slot>.<lock>
//
// An example is 33@0b…7f.00000000000000a1.x0.invoices. The lock name is
// percent-encoded, so the result is printable ASCII without spaces or quotes. An
// expired token has an "e" after its slot, so that it remains expired when forwarded.
// The zero Token yields "no token".
func (t Token) String() string {
	if t.IsZero() {
		return "no token"
	}
	return string(t.appendText(make([]byte, 0, usualText)))
}

// usualText is the size of a buffer on the stack that holds most tokens.
const usualText = 192

func (t Token) appendText(b []byte) []byte {
	var incarnation [8]byte
	binary.BigEndian.PutUint64(incarnation[:], uint64(t.Incarnation))
	b = strconv.AppendUint(b, t.Number, 10)
	b = hex.AppendEncode(append(b, '@'), t.Domain[:])
	b = hex.AppendEncode(append(b, '.'), incarnation[:])
	b = append(append(b, '.'), t.Mode.String()...)
	b = strconv.AppendUint(b, uint64(t.Slot), 10)
	if t.Expired {
		b = append(b, 'e')
	}
	return appendEscaped(append(b, '.'), t.Lock)
}

// ParseToken is the inverse of [Token.String]. It accepts the canonical text
// of a valid token and nothing else: no sign, space, leading zero, bare
// number, upper-case hexadecimal or needless escape. Every error wraps
// [ErrMalformed].
func ParseToken(s string) (Token, error) {
	t, ok := parseToken(s)
	if !ok { // it may be a bearer token, so it is not quoted
		return Token{}, fmt.Errorf("%w: the text is not a fencing token: want NUMBER@DOMAIN.INCARNATION.MODESLOT.LOCK as the lock service printed it", ErrMalformed)
	}
	if err := t.Validate(); err != nil {
		return Token{}, err
	}
	if string(t.appendText(make([]byte, 0, usualText))) != s {
		return Token{}, fmt.Errorf("%w: token %q is not in canonical form", ErrMalformed, clip(s))
	}
	return t, nil
}

func parseToken(s string) (t Token, ok bool) {
	if len(s) > MaxTokenText {
		return t, false
	}
	number, rest, ok := strings.Cut(s, "@")
	if !ok {
		return t, false
	}
	var parts [3]string
	for i := range parts {
		parts[i], rest, ok = strings.Cut(rest, ".")
	}
	if !ok || len(parts[1]) != 16 || len(parts[2]) < 2 {
		return t, false
	}
	var err error
	if t.Number, err = strconv.ParseUint(number, 10, 64); err != nil {
		return t, false
	}
	if t.Domain, err = ParseDomain(parts[0]); err != nil {
		return t, false
	}
	inc, err := strconv.ParseUint(parts[1], 16, 64)
	if err != nil {
		return t, false
	}
	t.Incarnation = Incarnation(inc)
	switch parts[2][0] {
	case 'x':
		t.Mode = Exclusive
	case 's':
		t.Mode = Shared
	case 'r':
		t.Mode = Revocation
	default:
		return t, false
	}
	var digits string
	digits, t.Expired = strings.CutSuffix(parts[2][1:], "e")
	slot, err := strconv.ParseUint(digits, 10, 32)
	if err != nil {
		return t, false
	}
	t.Slot = uint32(slot)
	t.Lock, ok = unescapeLock(rest)
	return t, ok
}

// MarshalText implements [encoding.TextMarshaler].
func (t Token) MarshalText() ([]byte, error) {
	if err := t.Validate(); err != nil {
		return nil, err
	}
	return []byte(t.String()), nil
}

// UnmarshalText implements [encoding.TextUnmarshaler] with [ParseToken].
func (t *Token) UnmarshalText(text []byte) error {
	p, err := ParseToken(string(text))
	if err != nil {
		return err
	}
	*t = p
	return nil
}

const upperHex = "0123456789ABCDEF"

func plainByte(c byte) bool {
	switch {
	case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		return true
	}
	return c == '-' || c == '_' || c == '.' || c == '~' || c == '/'
}

func appendEscaped(b []byte, lock string) []byte {
	for i := range len(lock) {
		if c := lock[i]; plainByte(c) {
			b = append(b, c)
		} else {
			b = append(b, '%', upperHex[c>>4], upperHex[c&15])
		}
	}
	return b
}

func unescapeLock(s string) (string, bool) {
	if !strings.Contains(s, "%") {
		return s, true
	}
	b := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			b = append(b, s[i])
			continue
		}
		if i+2 >= len(s) {
			return "", false
		}
		v, err := strconv.ParseUint(s[i+1:i+3], 16, 8)
		if err != nil {
			return "", false
		}
		b = append(b, byte(v))
		i += 2
	}
	return string(b), true
}

// clip shortens what somebody else sent before it goes into an error text.
func clip(s string) string {
	const most = 64
	if len(s) <= most {
		return s
	}
	return s[:most] + "…"
}
