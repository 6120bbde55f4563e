package server

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/testkit/testwait"
	"holdfast/server/internal/node"
	"holdfast/server/replica"
	"holdfast/server/store"
)

// init keeps the tests' logs small; it runs before any store is opened.
func init() { store.SetSegmentBytes(256 << 10) }

// quickTick is that of the tests: a write that takes 20 of them is a hung disk.
const quickTick = 100 * time.Millisecond

var quietLog = slog.New(slog.DiscardHandler)

// testNode is a node with a client's habits.
type testNode struct {
	*node.Node
	t *testing.T
}

// settled is the status after everything that was answered so far: it is
// published at the end of a turn of the loop, and answers go out within.
func (n *testNode) settled() Status {
	n.t.Helper()
	for range 2 {
		if err := n.View(context.Background(), true, func(Reading) {}); err != nil {
			n.t.Fatal(err)
		}
	}
	return n.Status()
}

// faultyStorage is the real store with a door that a test can close, and with
// errors.
type faultyStorage struct {
	replica.Storage
	door   sync.RWMutex // write-locked: calls hang
	calls  atomic.Int64
	failAt atomic.Int64 // the call that fails; 0: none
	low    atomic.Bool
	// starved: so low that even a follower lets its log not grow.
	starved atomic.Bool
}

var errDisk = errors.New("input/output error")

// enter waits at the door, and keeps it from closing until the call is over.
func (s *faultyStorage) enter() (leave func(), err error) {
	s.door.RLock()
	if n := s.calls.Add(1); n == s.failAt.Load() {
		s.door.RUnlock()
		return nil, errDisk
	}
	return s.door.RUnlock, nil
}

func (s *faultyStorage) Append(hs *raftpb.HardState, entries []*raftpb.Entry, received *raftpb.Snapshot) error {
	leave, err := s.enter()
	if err != nil {
		return err
	}
	defer leave()
	return s.Storage.Append(hs, entries, received)
}

func (s *faultyStorage) SaveSnapshot(snap *raftpb.Snapshot) error {
	leave, err := s.enter()
	if err != nil {
		return err
	}
	defer leave()
	return s.Storage.SaveSnapshot(snap)
}

func (s *faultyStorage) Probe() error {
	leave, err := s.enter()
	if err != nil {
		return err
	}
	defer leave()
	return s.Storage.Probe()
}

func (s *faultyStorage) Space() (free, reserve uint64, err error) {
	free, reserve, err = s.Storage.Space()
	if s.low.Load() {
		free, reserve = 1<<30-1, 1<<30
	}
	if s.starved.Load() {
		free = reserve/2 - 1
	}
	return free, reserve, err
}

// faulty puts a faultyStorage under a node.
func faulty(s *faultyStorage) func(*NodeConfig) {
	return func(c *NodeConfig) {
		node.HooksOf(c).Storage = func(under replica.Storage) replica.Storage {
			s.Storage = under
			return s
		}
		node.HooksOf(c).SpaceEvery = 10 * time.Millisecond
	}
}

var eventually = testwait.Until
