package main

import (
	"fmt"
	"strings"
	"time"
)

// ttl is that of the clients' sessions.
const ttl = 2 * time.Second

// locksPrefix begins the names of all locks of the clients.
const locksPrefix = "chaos/"

// clusterLocks are what a cluster's clients work under. The name says what a lock guards, and
// how it is held: by one, by one writer or many readers, or by so many at once.
var clusterLocks = []string{
	locksPrefix + "pg/plain", locksPrefix + "pg/shared", locksPrefix + "pg/permits", locksPrefix + "file/plain", locksPrefix + "file/shared",
}

// isFile says which of the two kinds of resource a lock guards.
func isFile(lock string) bool { return strings.HasPrefix(lock, locksPrefix+"file/") }

// isShared reports whether some take the lock only to read.
func isShared(lock string) bool { return strings.HasSuffix(lock, "/shared") }

// permits is how many may hold the lock at a time, unless they only read.
func permits(lock string) uint32 {
	if strings.HasSuffix(lock, "/permits") {
		return 2
	}
	return 1
}

// resource is what is written under a permit: each has one of its own, and the
// first one has the lock's name.
func resource(lock string, slot uint32) string {
	if slot == 0 {
		return lock
	}
	return fmt.Sprintf("%s.%d", lock, slot)
}
