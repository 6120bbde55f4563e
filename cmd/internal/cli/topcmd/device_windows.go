package topcmd

import "github.com/gdamore/tcell/v2"

func openDevice() (tcell.Tty, error) { return tcell.NewDevTty() }
