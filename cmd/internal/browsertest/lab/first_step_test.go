//go:build integration

package lab_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"holdfast/cmd/internal/browsertest/browser"
)

// watchBar lists how full the bar on A's card is each time that it is drawn, until it has risen eight times.
const watchBar = `new Promise((done) => {
	const bar = document.querySelector("hf-worker[worker=A] .lease-left"), seen = [];
	new MutationObserver(() => {
		seen.push(Number(bar.style.getPropertyValue("--left")));
		if (seen.filter((left, i) => left > seen[i - 1]).length >= 8) done(seen);
	}).observe(bar, {attributes: true});
})`

// barRisesOnlyAtRenewal watches the bar that step 1 points at. It was drawn every 600 ms and renewed
// every 667 ms, so it rose eight times for each time that it fell. The test counts instead of
// measuring, because a busy machine drops frames.
func barRisesOnlyAtRenewal(t *testing.T, v *venue) {
	for _, look := range []browser.Look{{}, {Still: true}} {
		p := v.visit(t, startLab(t), "#ttl=4", look)
		p.do("A", "acquire")
		p.shows("A", "32")
		seen := eval[[]float64](p, watchBar)
		falls := 0
		for i := 1; i < len(seen); i++ {
			if seen[i] < seen[i-1] {
				falls++
			}
		}
		if falls < 4 {
			t.Errorf("with %+v, the bar rose 8 times and fell %d times: %v", look, falls, seen)
		}
	}
}

// firstStepAsksForValue looks at a new page. The field appeared only with “write”, and nothing mentioned it.
func firstStepAsksForValue(t *testing.T, v *venue) {
	p := v.visit(t, startLab(t), "", laptop)
	p.cued("A", "acquire")
	p.contains("the guide", p.text("#guide-do"), "Give A a value")
	p.isShown("label[for=value-A]", "value that A writes")
	p.writeJob("A", "my own")
	p.do("A", "acquire")
	p.do("A", "write")
	p.contains("the ledger", p.awaitRows(1)[0].Text, "my own")
}

// writeHasTheFieldsValue presses “write” straight after typing. The previous value was written if
// the new one was refused, or if the write overtook it.
func writeHasTheFieldsValue(t *testing.T, v *venue) {
	p := v.arrive(t, startLab(t), "#ttl=10", browser.Look{Still: true}, "status of 400")
	p.settled()
	p.do("A", "acquire")
	p.can("A", "write")
	typeAndWrite := func(value string) {
		p.click("#value-A")
		p.ok(p.tab.Press("a", chromedp.ModifierCtrl))
		p.ok(p.tab.Type(value))
		p.do("A", "write")
	}
	const refused, joined = "a\u200bb", "family 👨\u200d👩\u200d👧"
	typeAndWrite(refused)
	p.await(`document.querySelector("#notice").textContent.includes("U+200B")`)
	p.await(`document.querySelector("#value-A").value === ` + quoted(refused))
	typeAndWrite(joined)
	if first := p.awaitRows(1)[0]; !strings.Contains(first.Text, joined) {
		t.Errorf("the first write is %q: want %q in it", first.Text, joined)
	}
}

const storedWorld = `sessionStorage.getItem("holdfast-lab-world")`

// slowReloadKeeps reloads while the world's Web Lock stays taken, as it does until a busy browser
// has ended the earlier page. After a timeout, the page took that for another tab, and began anew.
func slowReloadKeeps(t *testing.T, v *venue) {
	lab := startLab(t)
	p := v.visit(t, lab, "#ttl=10", browser.Look{Still: true})
	world := eval[string](p, storedWorld)
	other := p.beside(lab, "")
	for _, again := range []func() error{p.tab.Reload, func() error { return p.tab.Go(lab + "/lab") }} {
		eval[bool](other, `(navigator.locks.request(`+quoted("holdfast-lab "+world)+`,
			() => new Promise(() => {})).catch(() => {}), navigator.locks.query().then(() => true))`)
		p.ok(again())
		p.settled()
		if got := eval[string](p, storedWorld); got != world {
			t.Fatal("the page has begun another world")
		}
	}
}

// duplicatedTab gives a second tab a copy of the first one's storage, as a browser does.
func duplicatedTab(t *testing.T, v *venue) {
	lab := startLab(t)
	p := v.visit(t, lab, "", browser.Look{Still: true})
	p.ok(p.tab.Reload())
	p.settled()
	tab, err := p.tab.Beside()
	p.ok(err)
	q := &visitor{t: t, tab: tab}
	q.watch()
	tab.Forgive("favicon")
	q.ok(tab.Go(lab + "/lab/kept.js"))
	eval[bool](q, `(Object.assign(sessionStorage, `+eval[string](p, `JSON.stringify(sessionStorage)`)+`), true)`)
	q.ok(tab.Go(lab + "/lab"))
	q.settled()
	if eval[string](q, storedWorld) == eval[string](p, storedWorld) {
		t.Error("two tabs share a world")
	}
}
