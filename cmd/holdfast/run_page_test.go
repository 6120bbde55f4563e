//go:build integration

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/exampletest"
	"holdfast/internal/testkit/pgtest"
)

const (
	jobsPage      = "../../docs/guides/jobs.md"
	pipelinesPage = "../../docs/guides/pipelines.md"
	nightly       = "0 2 * * *"
	// tokenDomain matches the part of a token that differs between services.
	tokenDomain = `@[0-9a-f]{32}\.[0-9a-f]{16}`
)

// A recipeShell runs the sh blocks of the pages on jobs and pipelines unchanged.
// The programs that they name append their command line and token to the file "log", and fail while "broken" exists.
type recipeShell struct {
	*service
	t        *testing.T
	bin, dir string
}

func newRecipeShell(t *testing.T) *recipeShell {
	r := &recipeShell{service: dev(t), t: t, bin: t.TempDir(), dir: t.TempDir()}
	noError(t, os.Symlink(binary(t), filepath.Join(r.bin, "holdfast")))
	standIn := writeExecutable(t, "#!/bin/sh\necho \"${0##*/}\" \"$@\" $HOLDFAST_TOKEN >>log\n[ \"$1\" != up ] || psql \"$DATABASE_URL\" -Xqc SELECT >/dev/null\n! [ -e broken ]\n")
	for _, name := range []string{"make-report", "make-invoices", "migrate", "start-shop", "deploy"} {
		noError(t, os.Symlink(standIn, filepath.Join(r.bin, name)))
	}
	return r
}

// blocks returns the n sh blocks under a heading.
func (r *recipeShell) blocks(heading string, n int) (blocks []string) {
	r.t.Helper()
	pages := readFile(jobsPage) + readFile(pipelinesPage)
	_, section, _ := strings.Cut(pages, "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) != n {
		r.t.Fatalf("%q has %d sh blocks, want %d", heading, len(blocks), n)
	}
	return blocks
}

func (r *recipeShell) sh(script string) *program {
	p := newProgram(r.t, append(r.on(), "RUN_ID=1", "PATH="+r.bin+":"+os.Getenv("PATH")))
	sh, err := exec.LookPath("sh")
	noError(r.t, err)
	p.cmd.Path, p.cmd.Args, p.cmd.Dir = sh, []string{"sh", "-ec", script}, r.dir
	return p.start()
}

// logged checks how many lines of the log have begun with text so far.
func (r *recipeShell) logged(text string, want int) {
	r.t.Helper()
	if log := readFile(filepath.Join(r.dir, "log")); strings.Count("\n"+log, "\n"+text) != want {
		r.t.Errorf("want %q %d times in the log:\n%s", text, want, log)
	}
}

func TestRecipesForJobs(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	r.sh(r.blocks("Any command", 1)[0]).expect(0)
	r.logged("make-report", 1)

	trial := exampletest.ReadTranscript(t, jobsPage, "run trial")
	trial.Check(t, r.sh("exec 2>&1\n"+trial.Script).expect(0).stdout.String())

	check := r.blocks("Find failed and missed runs", 4)[1]
	r.sh(check).expect(exit.Failure)
	// The hosts are a crontab, a timer and a CronJob. Their schedule moves away from the present.
	daily, _ := farSchedule()
	var hosts []*program
	for _, pattern := range []string{`(?m)^0 2 \* \* \* (.*)`, `ExecStart=(.*)`, `command: \[(holdfast, run.*)\]`} {
		line := regexp.MustCompile(pattern).FindStringSubmatch(readFile(jobsPage))[1]
		hosts = append(hosts, r.sh("TZ=UTC "+strings.NewReplacer(nightly, daily[1], ",", "").Replace(line)))
	}
	for _, host := range hosts {
		host.expect(0).quiet()
	}
	r.logged("make-invoices", 1)
	r.sh(check).expect(0)

	for range 2 {
		r.sh(r.blocks("Run once for each key", 1)[0]).expect(0)
	}
	r.logged("make-invoices", 3)
}

func TestRecipesForAFailedJob(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	daily, occurrence := farSchedule()
	repeats := r.blocks("Repeat a failed run", 2)
	today := strings.NewReplacer(nightly, daily[1], "2027-03-14T02:00:00Z", occurrence)
	r.sh("touch broken; TZ=Etc/UTC " + today.Replace(repeats[0])).expect(1)

	check := exampletest.ReadTranscript(t, jobsPage, "job check")
	check.Output = today.Replace(check.Output)
	report := r.sh("exec 2>&1; export TZ=Etc/UTC; " + check.Script).expect(exit.Failure)
	check.Check(t, report.stdout.String(), `\S+ ago`, `\w{3} [\d-]{10} [\d:]{8}`)

	r.sh("TZ=Etc/UTC " + today.Replace(repeats[0])).expect(1)
	r.sh("rm broken; " + today.Replace(repeats[1])).expect(0)
	r.logged("make-invoices", 3)
	r.sh(check.Script).expect(0).quiet()
}

func TestTroubleshootingPageShowsAHolder(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	get := exampletest.ReadTranscript(t, "../../docs/operate/troubleshooting.md", "lock get")
	holder := r.sh("holdfast run billing --ttl 5m --label invoices -- sh -c '" + get.Script + "'").expect(0)
	get.Check(t, holder.stdout.String(), tokenDomain, `(?m)( on|^ +host:) +[^\s,]+`, `(?m)(since|last renewal):.*`, `\d+`)
}

func TestRecipeMigration(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	postgres, err := pgtest.Start()
	noError(t, err)
	t.Cleanup(func() { noError(t, postgres.Stop()) })
	recipe := "export DATABASE_URL='" + postgres.Database(t) + "'\n" + r.blocks("A migration at deploy time", 2)[0]
	r.sh("touch broken").expect(0)
	r.sh(recipe).expect(1)
	r.logged("start-shop", 0)
	r.sh("rm broken").expect(0)
	for _, instance := range []*program{r.sh(recipe), r.sh(recipe)} {
		instance.expect(0)
	}
	r.logged("migrate up", 3)
	r.logged("start-shop", 2)
}

func TestRecipePipeline(t *testing.T) {
	t.Parallel()
	r := newRecipeShell(t)
	steps := r.blocks("A pipeline with several steps", 3)
	r.sh(steps[2]).expect(exit.Missing)
	token := r.sh(steps[0]).expect(0).stdout.String()
	exampletest.ReadTranscript(t, pipelinesPage, "lock acquire").Check(t, token, `^\d+`+tokenDomain)
	// The last step of a pipeline that never got the lock used to release this hold.
	r.sh("RUN_ID=2; " + steps[2]).expect(exit.Missing)
	r.sh(steps[1]).expect(0)
	r.logged("deploy "+token, 1)
	r.sh(steps[2]).expect(0)
	r.sh(steps[2]).expect(0)
	r.sh(steps[1]).expect(exit.Lost)
	r.logged("deploy", 1)
}
