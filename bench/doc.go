// Command bench compares Holdfast with etcd, ZooKeeper and Redis on one Linux
// machine. It starts the servers, with their data under TMPDIR, measures the
// systems in interleaved rounds, and checks the medians against targets.
//
//	make bench
//	make bench BENCHFLAGS='-workloads pairs-512,kill -rounds 9'
//	bin/bench -workloads pairs-512 -systems holdfast -profile /tmp/profiles
//
// The groups output, relay, shards, overload and alerts measure features of Holdfast
// alone. They run only when -workloads names them or one of their workloads.
//
// Results are merged into the directory given by -out, so one workload can be
// rerun alone. A failed round makes the exit code 1; a missed target does not.
//
// To add a workload, add an entry to workloads, with a function in measure.go if
// none fits. To compare two configurations of one server, give the workload two
// system values that differ in server or dial.
package main
