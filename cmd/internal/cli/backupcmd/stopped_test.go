package backupcmd

import (
	"net"
	"os"
	"syscall"
	"testing"
)

func TestCheckStopped(t *testing.T) {
	for _, c := range []struct {
		result         error
		stopped, warns bool
	}{
		{nil, false, false},
		{os.ErrDeadlineExceeded, false, false},
		{&net.OpError{Err: syscall.EHOSTUNREACH}, false, false},
		{&net.OpError{Err: syscall.ECONNREFUSED}, true, false},
		{&net.OpError{Err: &net.DNSError{IsNotFound: true}}, true, false},
		{&net.OpError{Err: &net.DNSError{IsTemporary: true}}, true, true},
	} {
		warned := false
		err := checkStopped("member:7433", c.result, func(string, ...any) { warned = true })
		if (err == nil) != c.stopped || warned != c.warns {
			t.Errorf("%+v: got %v, and warned is %v", c, err, warned)
		}
	}
}
