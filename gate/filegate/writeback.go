//go:build linux && (amd64 || arm64)

package filegate

import (
	"os"
	"syscall"
)

// startWriteback asks the kernel to begin writing a part of f to disk. It does not wait,
// and so leaves any write error for Sync to report.
func startWriteback(f *os.File, offset, size int64) {
	const syncFileRangeWrite = 2
	_ = syscall.SyncFileRange(int(f.Fd()), offset, size, syncFileRangeWrite)
}
