package accesstest

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/internal/server"
	"holdfast/internal/testkit/virtual"
	pb "holdfast/internal/wire/holdfastv1"
)

const (
	minutely      = "* * * * *"
	automaticJSON = `{"lock":%q,"schedule":{"cron":%q,"timeZone":"UTC","automaticGrace":true}}`
)

// A crontab makes the calls of "holdfast run --schedule" for one job.
type crontab struct {
	*member
	identity, lock string
}

// ensure returns the job's schedule after EnsureJob.
func (c crontab) ensure(cron string) string {
	c.t.Helper()
	return field(c.do(c.identity, "EnsureJob", automaticJSON, c.lock, cron), "cron")
}

func (c crontab) replace(cron string) error {
	return errOf(c.try(c.identity, "SetJob", automaticJSON, c.lock, cron))
}

func (c crontab) retire() error { return errOf(c.try(c.identity, "RetireJob", `{"lock":%q}`, c.lock)) }

// begin starts a run, which has no schedule if cron is empty.
func (c crontab) begin(cron string) (grant string, end func()) {
	c.t.Helper()
	<-time.After(time.Second) // for a new key
	if cron != "" {
		cron = "TZ=UTC " + cron
	}
	session := c.open(c.identity, "")
	grant = field(c.do(c.identity, "Acquire", `{"session":%s,"request":{"n":1},"lock":%q,"onceFor":%q,"schedule":%q}`,
		session, c.lock, time.Now().UTC().Format(time.RFC3339), cron), "number")
	return grant, func() { c.do(c.identity, "Release", `{"session":%s,"grant":%s}`, session, grant) }
}

func (c crontab) run(cron string) {
	c.t.Helper()
	_, end := c.begin(cron)
	end()
}

// edit is the first run of an edited line.
func (c crontab) edit(cron string) error {
	c.t.Helper()
	_, end := c.begin(cron)
	defer end()
	return c.replace(cron)
}

func (c crontab) job() *pb.Job {
	c.t.Helper()
	return decode(c.member, &pb.ListJobsResponse{}, "admin", "ListJobs", `{"lock":%q}`, c.lock).Jobs[0]
}

// audited returns the audit's records of a call that was allowed, even if it had nothing to do.
func (m *member) audited(call string) (records []*pb.AuditCall) {
	for _, r := range decode(m, &pb.ListAuditResponse{}, "admin", "ListAudit", `{"limit":1000}`).Records {
		if r.Call.Call == call && (r.Call.Outcome == "done" || r.Call.Outcome == "unchanged") {
			records = append(records, r.Call)
		}
	}
	return records
}

func (m *member) wantNoRefusals(identity string) {
	m.t.Helper()
	usage := decode(m, &pb.ListIdentitiesResponse{}, identity, "ListIdentities", `{}`).Identities[0]
	refused := usage.Denied
	for _, q := range usage.Quotas {
		refused += q.Refused
	}
	wantEqual(m.t, "refusals", refused, 0)
}

// withOperatorToken makes "admin" the only operator of a server without a policy.
func withOperatorToken(t *testing.T, cfg server.Config) server.Config {
	cfg.OperatorTokenFile = filepath.Join(t.TempDir(), "tokens")
	check(t, os.WriteFile(cfg.OperatorTokenFile, []byte("admin:"+secretOf("admin")), 0o600))
	return cfg
}

// withAndWithoutPolicy runs a test in which "a" has only the lock right on its jobs.
func withAndWithoutPolicy(t *testing.T, test func(*testing.T, *member)) {
	virtual.Run(t, "policy", func(t *testing.T) {
		m := start(t, config(t))
		m.apply("a lock a")
		test(t, m)
	})
	virtual.Run(t, "no policy", func(t *testing.T) { test(t, start(t, withOperatorToken(t, config(t)))) })
}

// Only operators could declare, so a team's job stopped without an alert.
func TestStoppedJobOfATeamIsOverdue(t *testing.T) {
	t.Parallel()
	withAndWithoutPolicy(t, func(t *testing.T, m *member) {
		plain, edited := crontab{m, "a", "a/plain"}, crontab{m, "a", "a/edited"}
		wantEqual(t, "the declaration", plain.ensure(minutely), minutely)
		plain.run(minutely)
		edited.ensure("@yearly")
		edited.run("@yearly")
		wantEqual(t, "the declaration before the edited line holds the lock", edited.ensure(minutely), "@yearly")
		check(t, edited.edit(minutely))
		wantEqual(t, "overdue at once", plain.job().Overdue || edited.job().Overdue, false)

		<-time.After(2 * time.Minute)
		req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+m.Addr()+"/metrics", nil))(t)
		authenticate(req.Header, "admin")
		res := must(m.http1.Do(req))(t)
		defer res.Body.Close()
		page := string(must(io.ReadAll(res.Body))(t))
		for _, c := range []crontab{plain, edited} {
			wantEqual(t, "the alert of "+c.lock, strings.Contains(page, fmt.Sprintf("holdfast_job_overdue{lock=%q} 1", c.lock)), true)
		}
		wantEqual(t, "records", len(m.audited("set-job")), 3)
	})
}

// A job may reach the cluster only through a balancer.
func TestFollowerForwardsAutomaticDeclarations(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		members := startCluster(t)
		members[0].apply("a lock a")
		<-time.After(time.Second) // until the follower has the policy, a local caller is its operator
		c := crontab{members[1], "a", "a/job"}
		wantEqual(t, "the declaration", c.ensure("@daily"), "@daily")
		c.run("@daily")
		check(t, c.edit("@hourly"))
		check(t, c.retire())
		c.wantNoRefusals("a")
		for _, call := range []string{"set-job", "retire-job"} {
			if r := members[0].audited(call); len(r) == 0 || !strings.HasPrefix(r[0].Credential, "identity a ") {
				t.Errorf("the records of %s: %v", call, r)
			}
		}
		for _, method := range []string{"EnsureJob", "SetJob"} {
			out, _ := c.try("admin", method, automaticJSON, "other", "@daily")
			wantEqual(t, "the redirect of an operator's "+method, field(out, "leaderAddress"), members[0].Addr())
		}
	})
}

func TestTeamChangesNoOperatorsDeclaration(t *testing.T) {
	t.Parallel()
	withAndWithoutPolicy(t, func(t *testing.T, m *member) {
		for i, schedule := range []string{
			`{"cron":"@daily","graceMs":1000}`, `{"cron":"@daily","automaticGrace":true,"failures":"per-key"}`, `{"everyMs":1000}`,
			`{"cron":"@weekly","automaticGrace":true}`, `{"cron":"@daily","timeZone":"Asia/Tokyo","automaticGrace":true}`,
		} {
			c := crontab{m, "a", fmt.Sprint("a/", i)}
			c.ensure("@daily")
			m.do("admin", "SetJob", `{"lock":%q,"schedule":%s}`, c.lock, schedule)
			declared := c.job().Schedule.String()
			wantError(t, "is an operator's", c.retire())
			c.run("@daily")
			wantError(t, "is an operator's", c.retire())
			c.ensure("@hourly")
			wantError(t, "is an operator's", c.edit("@hourly"))
			wantEqual(t, "the declaration", c.job().Schedule.String(), declared)

			// Nor can a team make a declaration that passes for an operator's.
			if i < 3 {
				for _, method := range []string{"EnsureJob", "SetJob"} {
					wantError(t, "operat", errOf(m.try("a", method, `{"lock":"a/new","schedule":%s}`, schedule)))
				}
			}
		}
	})
}

func TestReplacementNeedsTheHolder(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := start(t, config(t))
		m.apply("a lock a", "b lock a", "reader read a")
		c := crontab{m, "a", "a/job"}
		wantError(t, "is not declared", c.edit("@daily"))
		c.ensure("@daily")
		c.run("") // a backfill is not the previous run
		wantError(t, "does not hold", c.replace("@hourly"))

		grant, end := c.begin("@hourly")
		wantError(t, "does not hold", c.replace("@weekly"))
		wantError(t, "does not hold", crontab{m, "b", c.lock}.replace("@hourly"))
		wantError(t, "lacks the operate right", crontab{m, "reader", c.lock}.replace("@hourly"))
		wantError(t, "five fields", c.replace("hourly"))
		check(t, c.replace("0 * * * *"))
		check(t, c.replace("0 * * * *"))
		wantEqual(t, "records, with a retry", len(m.audited("set-job")), 2)
		m.do("admin", "RevokeGrant", `{"lock":%q,"grant":%s}`, c.lock, grant)
		wantError(t, "does not hold", c.replace("0 * * * *"))
		end()

		m.do("admin", "RetireJob", `{"lock":%q}`, c.lock)
		wantError(t, "is retired", c.edit("@daily"))
		wantEqual(t, "the declaration of a retired job", c.ensure("@daily"), "")
	})
}

func TestReplacementKeepsAStoppedJobOverdue(t *testing.T) {
	t.Parallel()
	withAndWithoutPolicy(t, func(t *testing.T, m *member) {
		c := crontab{m, "a", "a/job"}
		c.ensure(minutely)
		c.run(minutely)
		<-time.After(10 * time.Minute)
		c.begin("*/2 * * * *")
		check(t, c.replace("*/2 * * * *"))
		wantEqual(t, "overdue", c.job().Overdue, true)
	})
}

func TestTeamRetiresAutomaticDeclarations(t *testing.T) {
	t.Parallel()
	withAndWithoutPolicy(t, func(t *testing.T, m *member) {
		neverRan, byOperatorsRun, keyed := crontab{m, "a", "a/1"}, crontab{m, "a", "a/2"}, crontab{m, "a", "a/3"}
		wantError(t, "no job", neverRan.retire())
		neverRan.ensure("@daily")
		check(t, neverRan.retire())
		check(t, neverRan.retire())

		crontab{m, "admin", byOperatorsRun.lock}.ensure("@daily")
		byOperatorsRun.run("@daily")
		check(t, byOperatorsRun.retire())
		wantEqual(t, "retired", byOperatorsRun.job().Retired, true)

		keyed.run("")
		wantError(t, "is not declared", keyed.retire())
		wantEqual(t, "records", len(m.audited("retire-job")), 2)
	})
}

func TestTeamCannotFillTheAudit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := start(t, config(t))
		m.apply("a lock a", "b lock b")
		cycle := func(identity string, n int) error {
			c := crontab{m, identity, fmt.Sprint(identity, "/", n)}
			wantEqual(t, "the declaration", c.ensure("@daily"), "@daily")
			return c.retire()
		}
		for n := range 100 {
			check(t, cycle("a", n))
		}
		wantError(t, "one an hour", cycle("a", 100))
		check(t, cycle("b", 0))
		wantEqual(t, "records of declarations", len(m.audited("set-job")), 21)
		wantEqual(t, "records of retirements", len(m.audited("retire-job")), 101)
		check(t, crontab{m, "admin", "a/100"}.retire())
	})
}

// The released command prints every error of EnsureJob but a denial.
func TestDeclarationIsSkippedNearAQuota(t *testing.T) {
	t.Parallel()
	// The job's declaration has 270 bytes, and each of its 65 runs at most 286. That is 80% of 23,575.
	const enough = 23_575
	for _, identity := range []string{"a", "operator"} {
		virtual.Run(t, identity, func(t *testing.T) {
			var log logBuffer
			cfg := config(t)
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			m := start(t, cfg)
			limit := func(bytes int) {
				m.apply(fmt.Sprint("a lock a stored-bytes: ", bytes), fmt.Sprint("operator operate a stored-bytes: ", bytes))
			}
			c := crontab{m, identity, "a/job"}
			limit(enough - 2)
			wantEqual(t, "the declaration", c.ensure("@daily")+c.ensure("@daily"), "")
			wantEqual(t, "log records", log.count("a job was not declared"), 1)
			limit(enough)
			c.run("@daily")
			wantEqual(t, "the declaration with enough room", c.ensure("@daily"), "@daily")
			c.wantNoRefusals(identity)
		})
	}
	virtual.Run(t, "cluster", func(t *testing.T) {
		cfg := withOperatorToken(t, config(t))
		cfg.MaxStateBytes = enough - 2
		c := crontab{start(t, cfg), "a", "a/job"}
		wantEqual(t, "the declaration", c.ensure("@daily"), "")
		c.run("@daily")
	})
}

// A declaration that missed an edit would count as an operator's, and every run would warn of it.
func TestEditIsFollowedAtAFullQuota(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := start(t, config(t))
		m.apply("a lock a")
		c := crontab{m, "a", "a/job"}
		c.ensure("@daily")
		c.run("@daily")
		const declaration, run, longer = 270, 281, "1,2,3,4,5 * * * *"
		m.apply(fmt.Sprint("a lock a stored-bytes: ", declaration+2*run))
		check(t, c.edit(longer))
		wantEqual(t, "the declaration", c.job().Schedule.Cron, longer)
		c.wantNoRefusals("a")

		_, err := m.try("a", "Acquire", `{"session":%s,"request":{"n":1},"lock":"a/job","onceFor":"one more than fits"}`, m.open("a", ""))
		wantError(t, "holdfast job clear", err)
	})
}

// A replica of "holdfast cron" declares its job before it has a run, with only the lock right.
func TestProvisionalDeclaration(t *testing.T) {
	t.Parallel()
	const provisional = `{"lock":%q,"schedule":{"cron":%q,"automaticGrace":true,"provisional":true}}`
	withAndWithoutPolicy(t, func(t *testing.T, m *member) {
		c := crontab{m, "a", "a/job"}
		c.ensure(minutely)
		c.run(minutely)
		m.do("a", "SetJob", provisional, c.lock, "@yearly")
		<-time.After(10 * time.Minute)
		wantEqual(t, "overdue under the old schedule", c.job().Overdue, false)
		check(t, c.edit("*/2 * * * *"))
		wantEqual(t, "provisional after a run", c.job().Schedule.Provisional, false)

		<-time.After(10 * time.Minute)
		m.do("a", "SetJob", provisional, c.lock, minutely)
		wantEqual(t, "overdue after it has stopped", c.job().Overdue, true)

		m.do("admin", "SetJob", `{"lock":%q,"schedule":{"cron":"@daily","graceMs":1000}}`, c.lock)
		for _, identity := range []string{"a", "admin"} {
			wantError(t, "is an operator's", errOf(m.try(identity, "SetJob", provisional, c.lock, minutely)))
		}
	})
}
