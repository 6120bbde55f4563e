//go:build unix

package topcmd

import "github.com/gdamore/tcell/v3"

func openDevice() (tcell.Tty, error) {
	if device, err := tcell.NewDevTty(); err == nil {
		return device, nil
	}
	return tcell.NewStdIoTty() // no controlling terminal, as under su -c
}
