package pgoperator

import (
	"context"
	"slices"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/base/jobtime"
	"holdfast/internal/state/jobhealth"
)

const (
	// mostUndeclared is the number of undeclared jobs that a survey keeps.
	mostUndeclared = 300
	// firstSearchTime is how long one survey may spend on the first pass of its search.
	firstSearchTime = time.Second
)

// A Surveyor reads the jobs again and again, at a cost that does not grow with the number of keys.
// Each survey makes one step of an endless search for undeclared recurring jobs, and reads again those
// that it has found before. It is not safe for concurrent use.
type Surveyor struct {
	Client Client

	after       string // where the search continues
	hasSearched bool   // it has passed all names once
	recurring   []string
}

// A Survey has the jobs that are declared, failing or recurring, and the first of the others.
type Survey struct {
	jobhealth.Report
	Jobs map[string]*cluster.Job // at least those that the report lists
	// Incomplete is true while the first search for recurring jobs has not ended.
	Incomplete bool
}

// Survey reads the jobs of an engine that exists.
func (s *Surveyor) Survey(ctx context.Context) (*Survey, error) {
	w, err := s.Client.findWatched(ctx, "", mostUndeclared)
	if err != nil {
		return nil, err
	}
	first, _, err := s.Client.findRecurring(ctx, "", "", 1)
	if err != nil {
		return nil, err
	}
	if err := s.search(ctx); err != nil {
		return nil, err
	}
	var found []namedStatus
	for names := range slices.Chunk(distinct(slices.Concat(w.Declared, w.Failing, first, s.recurring)), pageSize) {
		page, err := s.Client.statuses(ctx, names)
		if err != nil {
			return nil, err
		}
		found = append(found, page...)
	}
	survey := summarize(found, w.FailingCount-len(w.Failing))
	survey.Incomplete = !s.hasSearched
	s.recurring = nil
	for _, j := range survey.Undeclared {
		if j.Keys >= jobtime.MinEstimatedRuns {
			s.recurring = append(s.recurring, j.Lock)
		}
	}
	return survey, nil
}

// search makes one step. The first pass makes more, so that a restart does not hide an overdue job.
func (s *Surveyor) search(ctx context.Context) error {
	for began := time.Now(); ; {
		names, next, err := s.Client.findRecurring(ctx, "", s.after, jobtime.MinEstimatedRuns)
		if err != nil {
			return err
		}
		if len(s.recurring) >= mostUndeclared && !s.hasSearched { // there is room only for those that need attention
			if names, err = s.unhealthyOf(ctx, names); err != nil {
				return err
			}
		}
		s.recurring = append(s.recurring, names...)
		s.after = next
		s.hasSearched = s.hasSearched || next == ""
		if s.hasSearched || len(s.recurring) > 2*mostUndeclared || time.Since(began) > firstSearchTime {
			return nil
		}
	}
}

func (s *Surveyor) unhealthyOf(ctx context.Context, names []string) (unhealthy []string, _ error) {
	for page := range slices.Chunk(names, pageSize) {
		found, err := s.Client.statuses(ctx, page)
		if err != nil {
			return nil, err
		}
		for _, item := range found {
			if item.Status == nil {
				continue
			}
			if health := item.Status.judge(); health.Unhealthy() {
				unhealthy = append(unhealthy, item.Name)
			}
		}
	}
	return unhealthy, nil
}

// summarize judges jobs. unlisted counts further jobs with failed keys, of which some may be among them.
func summarize(found []namedStatus, unlisted int) *Survey {
	survey := &Survey{Jobs: map[string]*cluster.Job{}}
	survey.Report = jobhealth.Summarize(mostUndeclared, func(visit func(jobhealth.Health)) {
		for _, item := range found {
			if item.Status != nil {
				h := item.Status.judge()
				h.Lock = item.Name
				survey.Jobs[item.Name] = item.Status.job(item.Name, h)
				visit(h)
			}
		}
	})
	if unlisted > 0 {
		unread := max(mostUndeclared+unlisted-survey.WithFailedKeys, 0)
		survey.Total += unread
		survey.Unhealthy += unread
		survey.WithFailedKeys += unread
	}
	return survey
}
