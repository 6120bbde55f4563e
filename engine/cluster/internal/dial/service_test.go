package dial

import "testing"

func TestOnlyAReplacementIsAdopted(t *testing.T) {
	server := func(domain, incarnation string, epoch uint32) *status {
		return &status{Domain: domain, Incarnation: incarnation, Epoch: epoch, AppliedIndex: 1}
	}
	own, foreign, restored := server("d", "own", 5), server("e", "foreign", 9), server("d", "restored", 6)
	for name, c := range map[string]struct {
		pinned  string
		answers map[string]*status
		want    *status
	}{
		"another service at one address":    {"", map[string]*status{"a": foreign}, nil},
		"another service at all addresses":  {"", map[string]*status{"a": foreign, "b": foreign}, foreign},
		"the same, for a pinned client":     {"d", map[string]*status{"a": foreign, "b": foreign}, nil},
		"two other services":                {"", map[string]*status{"a": foreign, "b": server("f", "third", 1)}, nil},
		"a restored service":                {"d", map[string]*status{"a": restored}, restored},
		"the service from before a restore": {"", map[string]*status{"a": server("d", "old", 4)}, nil},
	} {
		s := &service{pinned: c.pinned}
		s.connected(own)
		for endpoint, answer := range c.answers {
			if s.check(endpoint, answer) == nil {
				t.Errorf("%s: %s was accepted at once", name, endpoint)
			}
		}
		if got := s.adoptReplacement([]string{"a", "b"}); got != c.want {
			t.Errorf("%s: adopted %v, want %v", name, got, c.want)
		}
	}
}
