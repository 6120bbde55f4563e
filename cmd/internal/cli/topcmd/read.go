package topcmd

import (
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

// The service lists by name. Other orders read maxScanned items and keep maxKept.
const (
	maxScanned   = 10_000
	maxKept      = 500
	topPageSize  = 1000
	queryTimeout = 4 * time.Second // for one look
)

// viewKind is what a screen shows.
type viewKind int

const (
	viewLocks viewKind = iota
	viewSessions
	viewMembers
	viewCount
)

// sortOrder is the order of a list.
type sortOrder int

const (
	byName  sortOrder = iota // of sessions: by ID
	byWaits                  // most waiters, or waits, first
	byAge                    // longest held, or oldest, first
	sortCount
)

func (s sortOrder) String() string { return [...]string{"name", "waiters", "age"}[s] }

// query asks for what one screen shows.
type query struct {
	view   viewKind
	sort   sortOrder
	prefix string // of locks, and of what sessions hold and wait for
	page   string // by name: the page to show, "" for the first
	rows   int    // how many it shows
	detail string // the lock whose queue is wanted, "" for none
	places int    // of that queue
}

// sameList reports whether both ask for the same list.
func (q query) sameList(o query) bool {
	return q.view == o.view && q.sort == o.sort && q.prefix == o.prefix && q.page == o.page
}

type response struct {
	query    query
	at       time.Time
	took     time.Duration
	status   *cluster.Status
	cluster  *cluster.ClusterStatus
	locks    []*cluster.Lock
	sessions []*cluster.Session
	next     string        // by name: the next page
	scanned  int           // otherwise: how many were looked at …
	partly   bool          // … and there are more
	detail   *cluster.Lock // nil: it is free, or was not asked for
	stale    bool          // no quorum confirmed it
	age      time.Duration // stale: since the server last heard a leader
	err      error         // nothing else is to be believed
}

// A leaderAsker asks the leader, at its address, about the cluster.
type leaderAsker func(ctx context.Context, address string) (*cluster.ClusterStatus, error)

// members prefers the leader's view, which alone has each member's progress.
func members(ctx context.Context, client *cluster.Client, leaderOf leaderAsker) (*cluster.ClusterStatus, error) {
	seen, err := client.ClusterStatus(ctx, cluster.ClusterStatusOptions{})
	if err != nil {
		return nil, err
	}
	if leader, ok := render.FindMember(seen, seen.LeaderID); ok && leader.ID != seen.NodeID && leader.ClientAddr != "" {
		if st, err := leaderOf(ctx, leader.ClientAddr); err == nil && st.NodeID == leader.ID {
			return st, nil
		}
	}
	return seen, nil
}

// fetch asks the service. It takes a bounded time.
func (q query) fetch(ctx context.Context, client *cluster.Client, leaderOf leaderAsker) response {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	began := time.Now()
	a := response{query: q}
	a.err = a.read(ctx, client, leaderOf)
	a.at = time.Now()
	a.took = a.at.Sub(began)
	return a
}

func (a *response) read(ctx context.Context, client *cluster.Client, leaderOf leaderAsker) error {
	var err error
	if a.status, err = client.Status(ctx); err != nil {
		return err
	}
	// Who has no leader can still say what it last knew.
	o := cluster.ListOptions{AllowStale: !a.status.Ready}
	switch a.query.view {
	case viewLocks:
		err = a.readLocks(ctx, client, o)
	case viewSessions:
		err = a.readSessions(ctx, client, o)
	case viewMembers:
		if a.cluster, err = members(ctx, client, leaderOf); err == nil {
			slices.SortFunc(a.cluster.Members, render.CompareMembers)
		}
	}
	if err != nil || a.query.detail == "" {
		return err
	}
	a.detail, err = client.Get(ctx, a.query.detail, cluster.GetOptions{QueueLimit: uint32(max(1, min(a.query.places, 1000))), AllowStale: o.AllowStale})
	if remote.IsNotFound(err) {
		a.detail, err = nil, nil
	}
	return err
}

func (a *response) readLocks(ctx context.Context, client *cluster.Client, o cluster.ListOptions) (err error) {
	q := a.query
	list := func(page string, o cluster.ListOptions) (cluster.Page[*cluster.Lock], error) {
		return client.LockPage(ctx, q.prefix, page, o)
	}
	if q.sort == byName {
		o.PageSize = uint32(max(1, min(q.rows, topPageSize)))
		p, err := list(q.page, o)
		a.locks, a.next = p.Items, p.Next
		a.fresh(p.Read)
		return err
	}
	key := func(l *cluster.Lock) int64 {
		if q.sort == byWaits {
			return int64(l.Waiters)
		}
		return int64(heldLongest(l))
	}
	a.locks, err = scan(a, o, list, func(*cluster.Lock) bool { return true }, func(x, y *cluster.Lock) int {
		return cmp.Or(cmp.Compare(key(y), key(x)), cmp.Compare(x.Name, y.Name))
	})
	return err
}

// heldLongest returns the age of the lock's oldest grant, or -1 if it is free.
func heldLongest(l *cluster.Lock) time.Duration {
	longest := time.Duration(-1)
	for i := range l.Holders {
		longest = max(longest, l.Holders[i].Held)
	}
	return longest
}

func (a *response) readSessions(ctx context.Context, client *cluster.Client, o cluster.ListOptions) (err error) {
	q := a.query
	list := func(page string, o cluster.ListOptions) (cluster.Page[*cluster.Session], error) {
		return client.SessionPage(ctx, page, o)
	}
	if q.sort == byName && q.prefix == "" {
		o.PageSize = uint32(max(1, min(q.rows, topPageSize)))
		p, err := list(q.page, o)
		a.sessions, a.next = p.Items, p.Next
		a.fresh(p.Read)
		return err
	}
	a.sessions, err = scan(a, o, list, func(s *cluster.Session) bool { return touches(s, q.prefix) }, func(x, y *cluster.Session) int {
		order := 0
		switch q.sort {
		case byWaits:
			order = cmp.Compare(len(y.WaitsFor), len(x.WaitsFor))
		case byAge:
			order = cmp.Compare(y.Age, x.Age)
		}
		return cmp.Or(order, cmp.Compare(x.ID, y.ID))
	})
	return err
}

// scan reads up to maxScanned items and returns the first matching ones in sort order.
func scan[T any](a *response, o cluster.ListOptions, list func(string, cluster.ListOptions) (cluster.Page[T], error), counts func(T) bool, order func(x, y T) int) ([]T, error) {
	o.PageSize = topPageSize
	var kept []T
	keep := max(maxKept, a.query.rows)
	for page := ""; ; {
		p, err := list(page, o)
		if err != nil {
			return nil, err
		}
		a.fresh(p.Read)
		for _, item := range p.Items {
			if counts(item) {
				kept = append(kept, item)
			}
		}
		slices.SortFunc(kept, order)
		if len(kept) > keep {
			clear(kept[keep:])
			kept = kept[:keep]
		}
		a.scanned += len(p.Items)
		if page = p.Next; page == "" || a.scanned >= maxScanned {
			a.partly = page != ""
			return kept, nil
		}
	}
}

// fresh notes how fresh an answer is.
func (a *response) fresh(r cluster.ReadInfo) {
	if r.Stale {
		a.stale, a.age = true, max(a.age, r.Age)
	}
}

// touches reports whether a session holds or waits for a lock with a prefix.
func touches(s *cluster.Session, prefix string) bool {
	if prefix == "" {
		return true
	}
	has := func(lock string) bool { return len(lock) >= len(prefix) && lock[:len(prefix)] == prefix }
	return slices.ContainsFunc(s.Holds, has) || slices.ContainsFunc(s.WaitsFor, has)
}
