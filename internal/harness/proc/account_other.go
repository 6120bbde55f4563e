//go:build !linux

package proc

import "syscall"

// An Account is who a server runs as: this user.
type Account struct{}

// AccountOf returns this user's account.
func AccountOf(string) (Account, error) { return Account{}, nil }

// Own does nothing: the file is this user's.
func (Account) Own(string) error { return nil }

func (Account) attributes() *syscall.SysProcAttr { return nil }
