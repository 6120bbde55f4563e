//go:build !linux

package filegate

import (
	"errors"
	"io/fs"
	"os"
)

var errLinux = errors.New("not supported on this system")

func supported() error {
	return cannot("the file gate requires Linux")
}

func lockFile(*os.File) error { return errLinux }

func unlockFile(*os.File) error { return errLinux }

func checkFileSystem(string) error { return errLinux }

func checkMount(string) error { return errLinux }

func copyAccess(*os.File, string, fs.FileInfo) (bool, error) { return false, errLinux }

func (g *Gate) shareStateDirectory(*os.Root, *os.File) error { return errLinux }

func lockHolder(*os.File) string { return "" }
