//go:build integration && linux

package conformance

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/clients/conformance/internal/history"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/pgfaults"
)

// A searchedService keeps the locks of a search.
type searchedService interface {
	// addrs returns where a client connects. If the service has two routes, choice selects one.
	addrs(choice int) []string
	// variables point an adapter and the command at such addresses.
	variables(addrs []string) (adapter []string, command string)
	faults() []serviceFault
	// repair undoes a failure that the search has not caused, and returns its kind, if there was one.
	repair() (kind string, err error)
}

// A serviceFault lasts about d, and returns once the service has recovered.
type serviceFault struct {
	kind   string
	inject func(ctx context.Context, d time.Duration) error
}

// breakService lets the calls run undisturbed at first, and then injects the seed's faults one after the other.
func (s *search) breakService() {
	random, faults := s.random(-1), s.service.faults()
	s.watchServiceDuring(func() { <-time.After(4 * time.Second) })
	for _, i := range random.Perm(faultsPerRun) {
		f := faults[(s.seed*faultsPerRun+i)%len(faults)]
		// An outage is often shorter than a lease, because its holder can then show that the service has forgotten it.
		lasts := between(random, fragileTTL/10, fragileTTL*5/4)
		s.serviceFault.Lock()
		from := s.now()
		err := f.inject(s.Context(), lasts)
		s.serviceFault.Unlock()
		if err != nil {
			s.Errorf("%s: %v", f.kind, err)
			return
		}
		s.watchServiceDuring(func() {
			s.endFaultEverywhere(history.Fault{Kind: f.kind, From: from})
			<-time.After(between(random, time.Second, 3*time.Second))
		})
	}
}

func (s *search) endFaultEverywhere(f history.Fault) {
	var recoveries sync.WaitGroup
	for _, seat := range s.seats {
		recoveries.Go(func() { seat.endFault(f) })
	}
	recoveries.Wait()
}

// watchServiceDuring calls f, and meanwhile repairs the service's own failures and records them as faults.
func (s *search) watchServiceDuring(f func()) {
	var running sync.WaitGroup
	defer running.Wait()
	done := make(chan struct{})
	running.Go(func() {
		defer close(done)
		f()
	})
	for {
		// A failure that is found now may have begun during the previous fault, which has its own record.
		lastHealthy := s.now()
		select {
		case <-done:
			return
		case <-time.After(100 * time.Millisecond):
		}
		kind, err := s.service.repair()
		if err != nil {
			s.Error(err)
			return
		}
		if kind != "" {
			running.Go(func() { s.endFaultEverywhere(history.Fault{Kind: kind, From: lastHealthy}) })
		}
	}
}

// recordStalls records a fault for everybody whenever the witness is not served within a second. On an overloaded
// machine no process need stall for long, and yet so many are slow that calls keep timing out.
func (s *search) recordStalls() {
	const slow = time.Second
	for ; !isClosed(s.episodesEnded); <-time.After(slow / 4) {
		call := s.witness.call(s.witness.plainCall("witness"))
		if call.Answered-call.Asked < slow && call.Answer == history.Succeeded {
			continue
		}
		s.record(func(h *history.History) {
			for _, seat := range s.seats {
				end := call.Answered + slow
				f := history.Fault{Kind: "the service is slow", Host: seat.name, From: call.Asked, Undone: end, To: end}
				h.Faults = append(h.Faults, f)
			}
		})
	}
}

type searchedEngine struct{ *pgfaults.Servers }

func startSearchedEngine(t *testing.T) searchedService {
	servers := must(pgfaults.Start(t.Context()))(t)
	t.Cleanup(func() { check(t, servers.Close()) })
	return searchedEngine{servers}
}

// addrs sends one client in three through PgBouncer. The others have to find the primary.
func (e searchedEngine) addrs(choice int) []string {
	if choice%3 == 2 {
		return []string{e.PoolerAddr}
	}
	return e.Addrs
}

func (searchedEngine) variables(addrs []string) (adapter []string, command string) {
	address := fmt.Sprintf("postgres://postgres@%s/postgres?sslmode=disable", strings.Join(addrs, ","))
	return engineVariables(address), "HOLDFAST_ENGINE=" + address
}

func (e searchedEngine) faults() (all []serviceFault) {
	for _, f := range pgfaults.Faults {
		inject := func(ctx context.Context, d time.Duration) error { return e.Inject(ctx, f, d) }
		all = append(all, serviceFault{kind: f.Kind, inject: inject})
	}
	return all
}

func (e searchedEngine) repair() (kind string, err error) {
	restarted, err := e.RestartCrashedPooler()
	if restarted {
		return "PgBouncer crashes by itself", err
	}
	return "", err
}

type searchedCluster struct{ *localcluster.Cluster }

func startSearchedCluster(t *testing.T) searchedService { return searchedCluster{startCluster(t)} }

func (c searchedCluster) addrs(int) []string { return strings.Split(c.Endpoints(), ",") }

func (searchedCluster) variables(addrs []string) (adapter []string, command string) {
	variable := "HOLDFAST_SERVER=" + strings.Join(addrs, ",")
	return []string{variable}, variable
}

func (c searchedCluster) faults() []serviceFault {
	return []serviceFault{
		{kind: "the leader is killed", inject: c.killLeader},
		{kind: "the leader is paused", inject: c.pauseLeader},
		{kind: "all members are killed", inject: c.killMembers},
	}
}

func (c searchedCluster) killLeader(ctx context.Context, d time.Duration) error {
	leader, _, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	leader.Kill()
	<-time.After(d)
	return c.Start(ctx, leader)
}

func (c searchedCluster) pauseLeader(ctx context.Context, d time.Duration) error {
	leader, _, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	err = leader.Process().Pause(ctx)
	<-time.After(d)
	return errors.Join(err, leader.Process().Resume())
}

func (c searchedCluster) killMembers(ctx context.Context, d time.Duration) error {
	c.KillAll()
	<-time.After(d / 2) // an election follows
	return c.Start(ctx, c.Nodes...)
}

func (c searchedCluster) repair() (kind string, err error) {
	for _, n := range c.Nodes {
		err = errors.Join(err, n.Err())
	}
	return "", err
}
