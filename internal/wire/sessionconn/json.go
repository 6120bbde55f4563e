package sessionconn

import (
	"bytes"
	"math"
	"strconv"
	"unicode/utf8"

	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

// The most common frames are converted to and from JSON by hand, because protojson uses
// reflection. FuzzLine and TestEveryFieldSurvivesAsJSON check that both ways agree.

// decodeLine returns nil unless line is a release, a confirmation, or an acquire with no options
// but those of a run. It expects no spaces or escapes, and, apart from those options, the fields
// in the order of the proto file.
func (f *clientFrame) decodeLine(line []byte) *pb.ClientFrame {
	s := scanner{rest: line}
	s.expect(`{"id":`)
	f.frame.Id = s.uint(math.MaxUint64)
	switch {
	case s.accept(`,"acquire":{"session":{"id":`):
		f.session.Id, f.id.Lane = s.uint(math.MaxUint64), 0
		s.expect(`},"request":{`)
		if s.accept(`"lane":`) {
			f.id.Lane = uint32(s.uint(math.MaxUint32))
			s.expect(`,`)
		}
		s.expect(`"n":`)
		f.id.N = s.uint(math.MaxUint64)
		s.expect(`},"lock":`)
		f.asAcquire().Lock = s.string()
		f.scanOptions(&s)
	case s.accept(`,"confirmRun":{"session":{"id":`):
		f.session.Id = s.uint(math.MaxUint64)
		s.expect(`},"token":`)
		f.setConfirmation(s.string())
	default:
		s.expect(`,"release":{"session":{"id":`)
		f.session.Id = s.uint(math.MaxUint64)
		s.expect(`},"grant":`)
		f.setRelease(s.uint(math.MaxUint64), s.flag(`,"failed":`))
	}
	if s.expect(`}}`); s.failed || len(s.rest) > 0 {
		return nil
	}
	return &f.frame
}

// scanOptions reads the options of an acquire. It stops at one that is repeated, which is an error.
func (f *clientFrame) scanOptions(s *scanner) {
	for m := &f.acquire; !s.failed; {
		switch {
		case !m.WaitForever && s.accept(`,"waitForever":true`):
			m.WaitForever = true
		case !m.ConfirmRun && s.accept(`,"confirmRun":true`):
			m.ConfirmRun = true
		case !m.RetryFailed && s.accept(`,"retryFailed":true`):
			m.RetryFailed = true
		case !m.AwaitOutcome && s.accept(`,"awaitOutcome":true`):
			m.AwaitOutcome = true
		case m.OnceFor == nil && s.accept(`,"onceFor":`):
			f.onceFor = s.string()
			m.OnceFor = &f.onceFor
		default:
			return
		}
	}
}

// A scanner matches JSON text of a known form. Once it has failed, its results are meaningless.
type scanner struct {
	rest   []byte
	failed bool
}

func (s *scanner) accept(text string) bool {
	found := len(s.rest) >= len(text) && string(s.rest[:len(text)]) == text
	if found {
		s.rest = s.rest[len(text):]
	}
	return found
}

func (s *scanner) expect(text string) {
	if !s.accept(text) {
		s.failed = true
	}
}

// flag reads an optional boolean field.
func (s *scanner) flag(key string) bool {
	if !s.accept(key) || s.accept("false") {
		return false
	}
	s.expect("true")
	return true
}

// uint reads a number, which may be in quotes.
func (s *scanner) uint(limit uint64) uint64 {
	quoted, digits := s.accept(`"`), 0
	for digits < len(s.rest) && '0' <= s.rest[digits] && s.rest[digits] <= '9' {
		digits++
	}
	v, err := strconv.ParseUint(string(s.rest[:digits]), 10, 64)
	if err != nil || v > limit || digits > 1 && s.rest[0] == '0' {
		s.failed = true
	}
	if s.rest = s.rest[digits:]; quoted {
		s.expect(`"`)
	}
	return v
}

func (s *scanner) string() string {
	s.expect(`"`)
	text, rest, found := bytes.Cut(s.rest, []byte(`"`))
	if s.rest = rest; !found || !isLiteral(string(text)) {
		s.failed = true
	}
	return string(text)
}

// isLiteral reports whether s stands for itself in a JSON string.
func isLiteral(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] == '"' || s[i] == '\\' {
			return false
		}
	}
	return utf8.ValidString(s)
}

func appendServerLine(b []byte, f *pb.ServerFrame) ([]byte, error) {
	if f.Id != 0 {
		switch body := f.Body.(type) {
		case *pb.ServerFrame_Acquire:
			if g := body.Acquire.GetGrant(); isPlain(g) && !body.Acquire.Ended {
				b = appendNumber(appendNumber(b, `{"id":"`, f.Id), `","acquire":{"grant":{"number":"`, g.Number)
				b = appendNumber(appendText(b, `","token":"`, g.Token), `","tokenNumber":"`, g.TokenNumber)
				b = append(appendText(b, `","lock":"`, g.Lock), '"')
				return append(appendRunFields(b, g), `}}}`...), nil
			}
		case *pb.ServerFrame_ConfirmRun:
			return append(appendNumber(b, `{"id":"`, f.Id), `","confirmRun":{}}`...), nil
		case *pb.ServerFrame_Release:
			if !body.Release.GetEnded() {
				return append(appendNumber(b, `{"id":"`, f.Id), `","release":{}}`...), nil
			}
		case *pb.ServerFrame_Queued:
			if place := body.Queued.GetPlace(); place > 0 {
				return append(appendNumber(appendNumber(b, `{"id":"`, f.Id), `","queued":{"place":`, uint64(place)), `}}`...), nil
			}
		}
	}
	line, err := wire.MarshalJSON(f)
	return append(b, line...), err
}

// isPlain reports whether g has just the fields of an ordinary grant or a run, and needs no escapes.
func isPlain(g *pb.Grant) bool {
	return g != nil && g.Slot == 0 && !g.Shared && g.MaxHoldLeftMs == 0 &&
		isLiteral(g.Token) && isLiteral(g.Lock) && isLiteral(g.OnceFor)
}

func appendRunFields(b []byte, g *pb.Grant) []byte {
	if g.OnceFor != "" {
		b = append(appendText(b, `,"onceFor":"`, g.OnceFor), '"')
	}
	if g.Attempt != 0 {
		b = appendNumber(b, `,"attempt":`, uint64(g.Attempt))
	}
	if g.ForgottenEarly != 0 {
		b = appendNumber(b, `,"forgottenEarly":`, uint64(g.ForgottenEarly))
	}
	if g.Unconfirmed {
		b = append(b, `,"unconfirmed":true`...)
	}
	if g.ConfirmByFrame {
		b = append(b, `,"confirmByFrame":true`...)
	}
	return b
}

func appendNumber(b []byte, before string, v uint64) []byte {
	return strconv.AppendUint(append(b, before...), v, 10)
}

func appendText(b []byte, before, text string) []byte { return append(append(b, before...), text...) }
