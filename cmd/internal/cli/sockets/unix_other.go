//go:build !linux

package sockets

// PeerPath returns "", because only Linux tells.
func PeerPath(string) string { return "" }
