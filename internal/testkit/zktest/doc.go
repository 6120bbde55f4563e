// Package zktest starts a real ZooKeeper ensemble for tests: three servers, in
// a temporary directory, on free ports of the loopback, that nobody else uses.
//
//	e, err := zktest.Start()
//	defer e.Stop()
//	… any client, at e.Servers()
//
// A [Server] can be killed and run again, with what it had. It needs Java and
// ZooKeeper's own archives (Debian: apt-get install default-jre-headless
// libzookeeper-java). The servers are children of the test binary, and on Linux
// the kernel ends them if that dies. They do not sync their logs, so what they
// have survives their own death, and not the machine's.
//
// Only tests import the package; it imports nothing of ours. Start reading at
// [Start].
package zktest
