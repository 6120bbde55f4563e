package core

import "testing"

func TestPlainPrefixNeedsItsVersion(t *testing.T) {
	s, plain := New(Config{Version: PolicyVersion}), SetPolicy{teamPolicy("traefik*", "")}
	if r := mustApply(t, s, 0, plain).Results[0]; r.Status != Refused || s.policy != nil {
		t.Errorf("at version 5: %s", formatResult(r))
	}
	mustApply(t, s, 0, SetVersion{Version: RotationVersion}, plain)
	if roundTrip(t, s).policy == nil || s.ReadableBy(PolicyVersion).Version() != RotationVersion {
		t.Error("the policy is missing, or is offered to a release that cannot read it")
	}
}
