package accesstest

import (
	"io"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/virtual"
)

// A keepalive with another credential looked like a client that had switched to it.
func TestRenewalForAnotherKeepsItsIdentity(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := start(t, config(t))
		m.apply("a lock a")
		team := m.native("a")
		g := must(team.Locker().Acquire(t.Context(), "a"))(t)
		proof := must(team.SessionProof(g))(t)
		ownerAfterRenewal := func() string {
			must(m.native("admin").RenewDetached(t.Context(), proof, g.Token()))(t)
			<-time.After(time.Second)
			return field(m.do("admin", "GetLock", `{"lock":"a"}`), "identity")
		}
		wantEqual(t, "the owner", ownerAfterRenewal(), "a")
		m.apply("b lock b")
		wantEqual(t, "the owner after the team was removed", ownerAfterRenewal(), "admin")
	})
}

func TestFailedJobsAreNamedOnlyToReaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := start(t, config(t))
		m.apply("a lock a", "b lock hidden")
		session := m.open("b", "")
		m.do("b", "Acquire", `{"session":%s,"request":{"n":1},"lock":"hidden","onceFor":"k"}`, session)
		m.do("b", "EndSession", `{"session":%s}`, session)
		for name, want := range map[string]bool{"a": false, "b": true} {
			wantEqual(t, name+" sees the job", strings.Contains(m.do(name, "Diagnose", `{}`), "hidden"), want)
			wantEqual(t, name+" sees it as unhealthy", strings.Contains(m.do(name, "Diagnose", `{}`), `"unhealthyJobs"`), want)
			wantEqual(t, name+" lists the job", strings.Contains(m.do(name, "ListJobs", `{}`), "hidden"), want)
		}
		res := must(virtual.HTTPClient(t).Get("http://" + m.Addr() + "/metrics"))(t)
		defer res.Body.Close()
		if page := string(must(io.ReadAll(res.Body))(t)); strings.Contains(page, "hidden") || !strings.Contains(page, `holdfast_jobs{state="failed"} 1`) {
			t.Error("a stranger's metrics name the job, or do not count it")
		}
	})
}
