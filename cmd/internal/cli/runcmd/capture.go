package runcmd

import (
	"errors"
	"io"
	"os"
	"time"
)

var errStillOpen = errors.New("a daemon that the command started still has its standard output open, so the output may be incomplete; redirect the daemon's output")

// A capture copies a command's standard output through a pipe. If the command had the
// file itself, it could ignore a failed write, and its daemons could write after the rename.
type capture struct {
	readEnd, writeEnd *os.File
	copied            chan error
}

func startCapture(to io.Writer) (*capture, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	enlargePipe(w)
	c := &capture{r, w, make(chan error, 1)}
	go func() {
		defer r.Close() // after a failed write, the command gets SIGPIPE
		// The wrapper hides File.WriteTo, which would use a smaller buffer.
		_, err := io.CopyBuffer(to, struct{ io.Reader }{r}, make([]byte, 256<<10))
		c.copied <- err
	}()
	return c, nil
}

// finish waits for the rest of the output of a command that has ended. Its daemons get the
// time of grace to close the pipe. A slow disk may take any time.
func (c *capture) finish(grace time.Duration) error {
	c.writeEnd.Close()
	select {
	case err := <-c.copied:
		return err
	case <-time.After(grace):
	}
	if !hasWriters(c.readEnd) {
		return <-c.copied
	}
	c.readEnd.Close()
	<-c.copied
	return errStillOpen
}
