package proc

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// An Account is who a server runs as. The zero Account is this user.
type Account struct{ credential *syscall.Credential }

// AccountOf returns the account of a server that does not run as root: the user with this
// name if this process is root's, else this user.
func AccountOf(name string) (Account, error) {
	if os.Getuid() != 0 {
		return Account{}, nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return Account{}, fmt.Errorf("the server does not run as root, and there is no user %s: %w", name, err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return Account{}, err
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return Account{}, err
	}
	return Account{&syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}, nil
}

// Own gives a file to the account.
func (a Account) Own(path string) error {
	if a.credential == nil {
		return nil
	}
	return os.Chown(path, int(a.credential.Uid), int(a.credential.Gid))
}

// attributes runs a process as the account, in its own group. The server must not drop
// root's rights by itself, because that clears its parent-death signal.
func (a Account) attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Credential: a.credential, Setpgid: true}
}
