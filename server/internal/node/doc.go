// Package node runs one member of the lock service: it opens the data
// directory, bootstraps or joins a cluster, and drives the node loop with the
// real clock, disk and peer connections.
//
// Package server re-exports [Node] by an alias, so every method of Node is
// public API. What only the server needs is a function here instead.
//
// Start reading at [Start], then [Node].
package node
