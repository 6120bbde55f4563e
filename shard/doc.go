// Package shard spreads a fixed number of partitions, called shards, over the live
// workers of a group. Each shard is an exclusive lock with its own fencing token. There
// is no coordinator: every worker reads the same locks and computes the same plan.
//
// A group named "orders" with 64 shards uses these locks, and nothing else should use
// names of these forms:
//
//	orders/64/0 … orders/64/63   the shards
//	orders/members               a semaphore with 64 permits, one for each worker
//
// The numbers of shards that two workers own differ by at most one. When a worker
// joins, only the shards that it receives move. When one leaves or dies, only its own
// shards move. Workers beyond the number of shards wait as standbys.
//
// Safety rests on the shard locks and their gates alone; the plan affects only balance.
// A paused worker cannot know that its shard has moved, so pass the shard's token to a
// gate with every write.
package shard
