//go:build integration && linux

package conformance

import (
	"database/sql"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/clients/conformance/internal/history"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

var (
	firstSeed = flag.Int("search.from", 1, "the first seed of TestSearch")
	seedCount = flag.Int("search.seeds", 3, "how many seeds TestSearch runs")
)

const (
	// searchLanes is how many locks are contended at once.
	searchLanes = 16
	// faultsPerRun lets three consecutive seeds cover every fault of a service.
	faultsPerRun = 4
	// storiesShown limits the violations that a run prints.
	storiesShown = 3
)

// TestSearch has all clients make random calls through random faults, and judges what they were told.
// A seed fixes the calls and the faults, but not how they interleave.
func TestSearch(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Run("engine", func(t *testing.T) {
				t.Parallel()
				newSearch(t, seed, startSearchedEngine(t)).run()
			})
			t.Run("server", func(t *testing.T) {
				t.Parallel()
				newSearch(t, seed, startSearchedCluster(t)).run()
			})
		})
	}
}

// A search is one run with one seed on one service.
type search struct {
	*testing.T
	seed    int
	service searchedService
	seats   []*seat
	// witness suffers no mishaps, and only shows when the machine is too busy.
	witness *seat
	// The ledger is in a database that suffers no faults, so a stale holder can always try to write.
	ledger    *sql.DB
	ledgerURL string

	began time.Time
	// faultsEnded is closed after the service's last fault, and episodesEnded after the last episode.
	faultsEnded, episodesEnded chan struct{}
	lastFault                  history.Instant // when faultsEnded was closed
	// serviceFault is held during a fault of the service, and shared by those who need it healthy.
	serviceFault sync.RWMutex
	mishaps      sync.WaitGroup
	lastID       atomic.Int64

	mu      sync.Mutex
	history history.History
}

func newSearch(t *testing.T, seed int, service searchedService) *search {
	s := &search{T: t, seed: seed, service: service, began: time.Now()}
	s.faultsEnded = make(chan struct{})
	s.episodesEnded = make(chan struct{})
	server := pgtest.Shared(t)
	s.ledgerURL = server.TCP(must(url.Parse(server.Database(t)))(t).Path[1:])
	s.ledger = testutil.OpenDB(t, "pgx", s.ledgerURL)
	must(s.ledger.Exec(`CREATE TABLE ledger (place bigserial PRIMARY KEY, call integer NOT NULL)`))(t)
	must(sqlgate.NewPostgres(t.Context(), s.ledger, sqlgate.Config{Lock: "installer", Bound: patience / 2}))(t)
	for _, ttl := range []time.Duration{history.LongTTL, fragileTTL} {
		for _, l := range languages {
			s.seats = append(s.seats, s.newSeat(l, ttl))
		}
	}
	s.witness = s.newSeat(languages[0], 10*history.LongTTL)
	return s
}

func (s *search) now() history.Instant { return time.Since(s.began) }

// random returns one of the seed's independent sequences.
func (s *search) random(stream int) *rand.Rand {
	return rand.New(rand.NewPCG(uint64(s.seed), uint64(stream)))
}

func (s *search) record(change func(*history.History)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.history)
}

func (s *search) run() {
	var starts, anchors, lanes sync.WaitGroup
	for _, seat := range s.seats {
		starts.Go(seat.startClient)
	}
	starts.Go(s.witness.startClient)
	starts.Wait()
	if s.Failed() {
		return
	}
	for _, seat := range s.seats {
		anchors.Go(seat.keepAnchor)
	}
	anchors.Go(s.recordStalls)
	for lane := range searchLanes {
		lanes.Go(func() { s.runLane(lane) })
	}
	s.breakService()
	s.lastFault = s.now()
	close(s.faultsEnded)
	s.watchServiceDuring(func() {
		lanes.Wait()
		close(s.episodesEnded)
		anchors.Wait()
		s.mishaps.Wait()
	})
	s.judge()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (s *search) judge() {
	rows := must(s.ledger.Query(`SELECT call FROM ledger ORDER BY place`))(s)
	defer rows.Close()
	for rows.Next() {
		var id int
		check(s, rows.Scan(&id))
		s.history.Ledger = append(s.history.Ledger, id)
	}
	check(s, rows.Err())

	violations := s.history.Judge()
	for _, v := range violations[:min(len(violations), storiesShown)] {
		s.Errorf("seed %d: %s", s.seed, s.history.Story(v))
	}
	if len(violations) > 0 {
		s.Logf("%d violations; repeat the seed with: make chaos-clients SEED=%d SEEDS=1", len(violations), s.seed)
	}
	s.summarize()
}

// summarize logs what the run has tried, and fails it if that proves nothing.
func (s *search) summarize() {
	answers, faults := map[history.Answer]int{}, map[string]int{}
	writes := map[history.Write]int{}
	for _, c := range s.history.Calls {
		answers[c.Answer]++
		writes[c.Write]++
	}
	for _, f := range s.history.Faults {
		faults[f.Kind]++
	}
	s.Logf("%d calls, %d writes, %d refused writes and %d revocations in %v\nanswers: %v\nfaults, counted for each host: %v",
		len(s.history.Calls), len(s.history.Ledger), writes[history.Refused], len(s.history.Revocations),
		s.now().Round(time.Second), answers, faults)
	if answers[history.Succeeded] == 0 || answers[history.Busy] == 0 || len(s.history.Ledger) == 0 {
		s.Error("the calls lack a success, a refusal or a write")
	}
	if !slices.ContainsFunc(s.seats, (*seat).linkFaultsMetTraffic) {
		s.Error("no fault of a link has met any traffic")
	}
}
