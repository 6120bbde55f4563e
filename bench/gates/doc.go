// Command gates measures the cost of each gate. It alternates the same small write
// with and without the gate, so that both see the same disk and the same load. Run it
// with make bench-gates, or select one gate:
//
//	go run ./bench/gates -only postgres -time 10s
//
// There is one writer, as a lock has one holder, and the table shows its latency. Data
// is stored under TMPDIR, and synced as each resource normally does. PostgreSQL, MySQL and
// MariaDB are real servers with fsync on. Redis is a real server without persistence,
// and S3 is a server in this process.
//
// To add a gate, write a function that returns a [pair], and list it in kinds.
package main
