// Package redistest starts real Redis servers for tests: in a temporary
// directory, on a free port of the loopback, and without persistence.
//
//	s := redistest.Start(t)
//	s.Do("SET", "k", "v") // or any client, at s.Addr
//
// A [Server] can be stopped, restarted, follow another one, and be promoted, and its
// clock can be set. It needs the program redis-server (Debian: apt-get install
// redis-server), is a child of the test binary, ends with the test that started
// it, and on Linux is ended by the kernel if the binary dies.
//
// Only tests import the package. Start reading at [Start].
package redistest
