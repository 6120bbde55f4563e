package topcmd

import (
	"io"
	"os"
	"runtime"

	"github.com/gdamore/tcell/v3"
	"golang.org/x/term"

	"holdfast/cmd/internal/cli/tty"
)

// A terminal is a tcell screen together with the descriptor that it draws on.
type terminal struct {
	tcell.Screen
	fd    int
	saved *term.State
}

// openTerminal returns nil if w cannot show a live display. The caller must call Init.
func openTerminal(w io.Writer) *terminal {
	out, ok := w.(*os.File)
	name := os.Getenv("TERM")
	if !ok || name == "" && runtime.GOOS != "windows" || name == "dumb" {
		return nil
	}
	t := &terminal{fd: int(out.Fd())}
	var err error
	if t.saved, err = term.GetState(t.fd); err != nil {
		return nil
	}
	device, err := openDevice()
	if err != nil {
		return nil
	}
	if t.Screen, err = newScreen(device); err != nil {
		return nil
	}
	return t
}

// newScreen asks the terminal no questions, because a late answer would reach the user's shell.
func newScreen(device tcell.Tty) (tcell.Screen, error) {
	tcell.SetEncodingFallback(tcell.EncodingFallbackASCII)
	return tcell.NewTerminfoScreenFromTty(device, tcell.OptNegotiation(false))
}

// restoreModes resets the terminal without writing to it, which may block.
func (t *terminal) restoreModes() { _ = term.Restore(t.fd, t.saved) }

// handleSignal follows SIGTSTP and SIGCONT.
func (t *terminal) handleSignal(s os.Signal) error {
	defer t.Sync()
	if s == tty.Continue { // the shell may have reset the modes
		_, err := term.MakeRaw(t.fd)
		return err
	}
	if err := t.Suspend(); err != nil {
		return err
	}
	tty.StopSelf()
	return t.Resume()
}

// A keypress is a character, or the name of another key.
type keypress struct {
	r    rune
	name string
}

var keyNames = map[tcell.Key]string{
	tcell.KeyUp: "up", tcell.KeyDown: "down", tcell.KeyHome: "home", tcell.KeyEnd: "end",
	tcell.KeyPgUp: "pageup", tcell.KeyPgDn: "pagedown", tcell.KeyTab: "tab", tcell.KeyBacktab: "backtab",
	tcell.KeyEnter: "enter", tcell.KeyCtrlJ: "enter", tcell.KeyEscape: "escape",
	tcell.KeyBackspace: "erase", tcell.KeyCtrlU: "kill", tcell.KeyCtrlL: "redraw", tcell.KeyCtrlZ: "suspend",
	tcell.KeyCtrlC: "quit", tcell.KeyCtrlD: "quit",
}

// keysOf translates an event. Escape followed quickly by a key arrives as Alt.
func keysOf(e *tcell.EventKey) (keys []keypress) {
	if e.Modifiers()&tcell.ModAlt != 0 {
		keys = append(keys, keypress{name: "escape"})
	}
	switch {
	case e.Key() != tcell.KeyRune:
		if name := keyNames[e.Key()]; name != "" {
			keys = append(keys, keypress{name: name})
		}
	case e.Modifiers()&tcell.ModCtrl == 0:
		for _, r := range e.Str() {
			keys = append(keys, keypress{r: r})
		}
	case e.Str() == `\`:
		keys = append(keys, keypress{name: "quit"})
	}
	return keys
}
