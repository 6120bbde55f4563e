//go:build !linux

package runcmd

import "os"

// The file gate needs Linux, so --output is refused before these are called.

func enlargePipe(*os.File) {}

func hasWriters(*os.File) bool { return true }
