// Command chaos injects faults into a cluster of real processes, and checks
// the results from outside. Run it with make chaos-cluster;
// README.md describes the faults and the checks.
//
// It starts three and then five servers, and several clients, each in its own network
// namespace. The clients take exclusive, shared and permit locks, revoke each other's
// grants, and write to a ledger through the PostgreSQL and file gates. The command
// kills and pauses processes, cuts and delays links, and fills disks. After each fault
// it waits until every client is served again. At the end it compares the clients'
// histories, the ledger, the events that a watcher received and the servers' state
// hashes.
//
// The files have these jobs:
//
//   - main.go, run.go: the flags, and one run from setup to report.
//   - cluster.go: starting the servers, and comparing them at the end.
//   - network.go, cable.go, process.go, server.go, output.go, disk.go: the parts of
//     the cluster, and the means of breaking them.
//   - faults.go, faults_load.go, faults_net.go, faults_state.go: each fault, and how
//     it is undone. rounds.go applies them in turn.
//   - faults_members.go: replacing members, and changing their addresses.
//   - faults_lasting.go, witness.go, progress.go: the lasting faults, the healthy
//     clients that must be served meanwhile, and the checks of their progress.
//   - worker.go, lockclient.go, task.go, locks.go, ledger.go: a client process, which
//     is this program run as "chaos worker SPEC".
//   - history.go, watch.go, readback.go: collecting the clients' histories, the
//     service's events and the resources' contents.
//   - check.go, check_ledger.go, story.go, linear.go: the checks, which
//     are pure functions of what was collected.
//   - table.go, summary.go, telltale.go: the report.
//
// Network namespaces need root. Without it, all processes use loopback, and the
// report says that the network faults were left out. Everything that a run creates is
// named after its process ID, so that the next run can remove what a killed run left
// behind (sweep.go).
//
// Start reading at main, then run.go.
package main
