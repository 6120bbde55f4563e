//go:build integration

package console_test

import (
	"testing"
	"time"

	"holdfast/internal/harness/port"
	pb "holdfast/wire/holdfastv1"
)

// A failed run used to be shown as a green "Released".
func TestFailedJob(t *testing.T) {
	const runs, markup = "[data-key=Runs]", `<img src=x onerror=alert(1)>&amp;"é`
	m := member{Name: "n1", Dir: t.TempDir(), Addr: port.For(t)}
	m.awaitReady(t, m.start(t))
	p, c := openPage(t, m), m.connect(t)
	run := func(host, key string, failed bool) {
		s := c.open("cron: make-invoices", host, time.Hour)
		request := c.request(s, 1, "billing")
		request.GetAcquire().OnceFor, request.GetAcquire().RetryFailed = &key, true
		grant := c.send(request).GetAcquire().GetGrant()
		c.send(&pb.ClientFrame{Body: &pb.ClientFrame_Release{Release: &pb.ReleaseRequest{Session: s, Grant: grant.Number, Failed: failed}}})
	}
	run("app-1.internal", markup, false)
	run("app-2.internal", "2027-03-13", false)
	run("app-1.internal", "2027-03-14", true)
	run("app-3.internal", "2027-03-14", true)

	p.visit("view", "locks")
	p.shows("tbody .badge.bad", "Last run failed")
	p.click("tbody a")
	p.shows(".title .badge.bad", "Last run failed")
	p.shows(runs, "Last success", markup)
	p.shows(runs+" tbody tr", "2027-03-14", "Failed", "app-3.internal")
	p.has(1, runs+" .badge.bad")
	p.has(2, runs+" .badge.good")
	p.has(2, timeline+" .badge.bad")
	p.has(0, "main img")
	p.inspect("failed-job")

	run("app-2.internal", "2027-03-14", false)
	p.shows(".title", "Last run succeeded")
	p.has(0, runs+" .badge.bad")
}
