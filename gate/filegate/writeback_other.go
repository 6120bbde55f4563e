//go:build !linux || !(amd64 || arm64)

package filegate

import "os"

// startWriteback leaves all writing to Sync.
func startWriteback(*os.File, int64, int64) {}
