package httpgate

import "net/http"

// closeNotifier is the deprecated http.CloseNotifier, on which gin's streams depend.
type closeNotifier interface{ CloseNotify() <-chan bool }

// withOptionalInterfaces returns s with exactly those optional interfaces that the underlying
// writer has, because handlers choose their behaviour by testing for them.
func (s *statusWriter) withOptionalInterfaces() http.ResponseWriter {
	f, flushes := s.ResponseWriter.(http.Flusher)
	h, hijacks := s.ResponseWriter.(http.Hijacker)
	p, pushes := s.ResponseWriter.(http.Pusher)
	c, notifies := s.ResponseWriter.(closeNotifier)
	switch [...]bool{flushes, hijacks, pushes, notifies} {
	case [...]bool{false, false, false, true}:
		return withC{s, c}
	case [...]bool{false, false, true, false}:
		return withP{s, p}
	case [...]bool{false, false, true, true}:
		return withPC{s, p, c}
	case [...]bool{false, true, false, false}:
		return withH{s, h}
	case [...]bool{false, true, false, true}:
		return withHC{s, h, c}
	case [...]bool{false, true, true, false}:
		return withHP{s, h, p}
	case [...]bool{false, true, true, true}:
		return withHPC{s, h, p, c}
	case [...]bool{true, false, false, false}:
		return withF{s, f}
	case [...]bool{true, false, false, true}:
		return withFC{s, f, c}
	case [...]bool{true, false, true, false}:
		return withFP{s, f, p}
	case [...]bool{true, false, true, true}:
		return withFPC{s, f, p, c}
	case [...]bool{true, true, false, false}:
		return withFH{s, f, h}
	case [...]bool{true, true, false, true}:
		return withFHC{s, f, h, c}
	case [...]bool{true, true, true, false}:
		return withFHP{s, f, h, p}
	case [...]bool{true, true, true, true}:
		return withFHPC{s, f, h, p, c}
	}
	return s
}

// Each type adds the interfaces whose initials are in its name.
type (
	withC struct {
		*statusWriter
		closeNotifier
	}
	withP struct {
		*statusWriter
		http.Pusher
	}
	withPC struct {
		*statusWriter
		http.Pusher
		closeNotifier
	}
	withH struct {
		*statusWriter
		http.Hijacker
	}
	withHC struct {
		*statusWriter
		http.Hijacker
		closeNotifier
	}
	withHP struct {
		*statusWriter
		http.Hijacker
		http.Pusher
	}
	withHPC struct {
		*statusWriter
		http.Hijacker
		http.Pusher
		closeNotifier
	}
	withF struct {
		*statusWriter
		http.Flusher
	}
	withFC struct {
		*statusWriter
		http.Flusher
		closeNotifier
	}
	withFP struct {
		*statusWriter
		http.Flusher
		http.Pusher
	}
	withFPC struct {
		*statusWriter
		http.Flusher
		http.Pusher
		closeNotifier
	}
	withFH struct {
		*statusWriter
		http.Flusher
		http.Hijacker
	}
	withFHC struct {
		*statusWriter
		http.Flusher
		http.Hijacker
		closeNotifier
	}
	withFHP struct {
		*statusWriter
		http.Flusher
		http.Hijacker
		http.Pusher
	}
	withFHPC struct {
		*statusWriter
		http.Flusher
		http.Hijacker
		http.Pusher
		closeNotifier
	}
)
