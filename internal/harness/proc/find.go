package proc

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Find looks for a program in PATH and then where Debian keeps servers. Its error
// names the Debian package to install.
func Find(name, debianPackage string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	for _, dir := range []string{"/usr/sbin", "/usr/lib/postgresql/*/bin"} {
		if found, _ := filepath.Glob(filepath.Join(dir, name)); len(found) > 0 {
			return found[len(found)-1], nil
		}
	}
	return "", fmt.Errorf("%s not found (Debian: apt-get install %s)", name, debianPackage)
}

// TempDir creates a directory that the account owns, in memory if possible unless
// onDisk is set. Its path is short enough for a Unix socket.
func (a Account) TempDir(prefix string, onDisk bool) (dir string, err error) {
	if !onDisk {
		dir, err = os.MkdirTemp("/dev/shm", prefix)
	}
	if onDisk || err != nil {
		dir, err = os.MkdirTemp("", prefix)
	}
	if err != nil {
		return "", err
	}
	return dir, a.Own(dir)
}
