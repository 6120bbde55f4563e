//go:build !linux

package account

import "syscall"

// An Account is who a server runs as: this user.
type Account struct{}

// Of returns this user's account.
func Of(string) (Account, error) { return Account{}, nil }

// Own does nothing: the file is this user's.
func (Account) Own(string) error { return nil }

// Attributes asks for nothing: only Linux ends a process with its parent.
func (Account) Attributes(syscall.Signal) *syscall.SysProcAttr { return nil }
