// Package jdk finds a recent JDK for the tests of the Java client, beside the default one.
package jdk

import (
	"errors"
	"os/exec"
	"path/filepath"
)

// tool is a command that JDKs have had since release 24.
const tool = "jnativescan"

// Recent returns the home directory of a JDK with virtual threads. It looks on PATH, and then
// where make deps installs one below the repository's root.
func Recent(root string) (home string, err error) {
	path, err := exec.LookPath(tool)
	if err != nil {
		path = filepath.Join(root, "bin", "tools", "bin", tool)
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return "", errors.New("JDK 25 is missing: put it on PATH, or run make deps")
	}
	return filepath.Abs(filepath.Dir(filepath.Dir(path)))
}
