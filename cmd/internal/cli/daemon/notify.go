package daemon

import (
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

// Notifier tell a service manager such as systemd how the server is, over
// the datagram socket that the manager names in the environment (sd_notify(3)).
// Without one, nothing is told.
type Notifier struct {
	conn  net.Conn // nil: nobody listens
	log   *slog.Logger
	every time.Duration // of the watchdog; 0: none is set
	quit  chan struct{}
	done  chan struct{} // nil: the watchdog is not fed
}

// notifyTimeout is how long a note may wait for a manager that does not read.
const notifyTimeout = time.Second

// NewNotifier finds out whom to tell.
func NewNotifier(log *slog.Logger) *Notifier {
	n := &Notifier{log: log, quit: make(chan struct{})}
	name := os.Getenv("NOTIFY_SOCKET")
	if name == "" {
		return n
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Net: "unixgram", Name: name})
	if err != nil {
		log.Warn("cannot connect to the service manager at NOTIFY_SOCKET", "error", err)
		return n
	}
	n.conn = conn
	if pid := os.Getenv("WATCHDOG_PID"); pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return n
	}
	text := os.Getenv("WATCHDOG_USEC")
	if text == "" {
		return n
	}
	usec, err := strconv.ParseInt(text, 10, 64)
	if err != nil || usec <= 0 || usec > int64(time.Duration(1<<63-1)/time.Microsecond) {
		log.Warn("watchdog notifications disabled: WATCHDOG_USEC is not a number of microseconds", "got", text)
		return n
	}
	n.every = time.Duration(usec) * time.Microsecond
	return n
}

// Ready says that the server can be used. From then on the watchdog is fed, as
// long as beat, which counts the turns of the node's loop, rises.
func (n *Notifier) Ready(address string, beat func() uint64) {
	if n.conn == nil {
		return
	}
	n.send("READY=1", "STATUS=serving on "+address)
	if n.every > 0 {
		n.done = make(chan struct{})
		go n.feed(beat)
	}
}

// feed looks four times in the watchdog's time whether the loop turns.
func (n *Notifier) feed(beat func() uint64) {
	defer close(n.done)
	t := time.NewTicker(max(n.every/4, time.Millisecond))
	defer t.Stop()
	for seen := beat(); ; {
		select {
		case <-n.quit:
			return
		case <-t.C:
		}
		if now := beat(); now != seen {
			seen = now
			n.send("WATCHDOG=1")
		}
	}
}

// Stopping says that the server stops because it was asked to. The watchdog is
// fed until close.
func (n *Notifier) Stopping() {
	if n.conn != nil {
		n.send("STOPPING=1", "STATUS=stopping")
	}
}

// Close ends what ready began.
func (n *Notifier) Close() {
	close(n.quit)
	if n.done != nil {
		<-n.done
	}
	if n.conn != nil {
		_ = n.conn.Close()
	}
}

func (n *Notifier) send(lines ...string) {
	_ = n.conn.SetWriteDeadline(time.Now().Add(notifyTimeout))
	if _, err := n.conn.Write([]byte(strings.Join(lines, "\n"))); err != nil {
		n.log.Warn("failed to notify the service manager", "what", lines[0], "error", err)
	}
}
