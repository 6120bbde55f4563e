// Package tty does job control on the controlling terminal.
package tty

import "golang.org/x/term"

// IsTerminal reports whether fd is a terminal.
func IsTerminal(fd int) bool { return term.IsTerminal(fd) }
