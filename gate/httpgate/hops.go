package httpgate

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// addVia appends this proxy to the Via header, as RFC 9110, section 7.6.3, requires.
func addVia(in, out *http.Request) {
	version := strconv.Itoa(in.ProtoMajor)
	if in.ProtoMajor < 2 {
		version = fmt.Sprintf("%d.%d", in.ProtoMajor, in.ProtoMinor)
	}
	out.Header.Set("Via", strings.Join(append(out.Header["Via"], version+" holdfast"), ", "))
}

// forwardsLeft returns Max-Forwards, which applies only to OPTIONS and TRACE (RFC 9110,
// section 7.6.2). A value that is not a number is forwarded like any other header.
func forwardsLeft(r *http.Request) (n uint64, limited bool) {
	if r.Method != http.MethodOptions && r.Method != http.MethodTrace {
		return 0, false
	}
	n, err := strconv.ParseUint(r.Header.Get("Max-Forwards"), 10, 31)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// answerAsLastHop responds to a request that must not be forwarded, and reports whether
// r was one. TRACE is refused, because its response would repeat the credentials.
func answerAsLastHop(w http.ResponseWriter, r *http.Request) bool {
	switch n, limited := forwardsLeft(r); {
	case !limited || n > 0:
		return false
	case r.Method == http.MethodTrace:
		http.Error(w, "the gate does not answer TRACE itself: raise Max-Forwards to reach the upstream", http.StatusNotImplemented)
	default:
		w.WriteHeader(http.StatusOK)
	}
	return true
}
