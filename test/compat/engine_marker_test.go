//go:build integration

package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const tooOld = "too old to use: upgrade it to 0.16 or later"

// Old programs would create their own tables beside the new ones, and then share no lock with new programs.
func TestOldProgramsCannotUseTheNewEngine(t *testing.T) {
	for name, newSite := range map[string]func(t *testing.T) *engineSite{
		"installed": newCurrentSite,
		"migrated": func(t *testing.T) *engineSite {
			s := newEngineSite(t, lastOldEngine.path("pglock-jobs.pgdump"))
			migrate(t, s.dsn)
			return s
		},
		"only the structure": func(t *testing.T) *engineSite {
			dump := filepath.Join(t.TempDir(), "dump")
			run(t, nil, "pg_dump", "--schema-only", "--format=custom", "--file", dump, newCurrentSite(t).dsn)
			return newEngineSite(t, dump)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, released := newSite(t), lastOldEngine.binary(t)
			wantUnchanged(t, s.dsn, func() {
				for _, role := range []string{"postgres", s.name} {
					for _, args := range []string{"run a -- true", "run a --once-for k -- true", "engine install"} {
						cmd := exec.CommandContext(t.Context(), released, strings.Fields(args)...)
						cmd.Env = shell(t, s.address(role), "").Env
						want := tooOld
						if role != "postgres" && args == "engine install" {
							want = "nothing was changed"
						}
						if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
							t.Errorf("%s as %s: %v: %s", args, role, err, out)
						}
					}
				}
				if out, err := psql(t, s.dsn, printedInstall(t, released)); err == nil || !strings.Contains(out, tooOld) {
					t.Errorf("the printed SQL: %v: %s", err, out)
				}
			})
			s.expect("run a -- true", 0, "")
		})
	}
}

// These are the scripts of the gate, which an application's migrations replay beside the new engine.
func TestRecordedInstallersLeaveTheNewEngineAlone(t *testing.T) {
	eachRelease(t, func(t *testing.T, r release) {
		t.Parallel()
		s := newEngineSite(t, "")
		installEngine(t, s.current, s.dsn)
		r.runPrintedScript(t, s.dsn)
		if !s.isUsable() {
			t.Error("the engine is not usable")
		}
	})
}

func TestOldDumpOverTheNewEngine(t *testing.T) {
	s, released := newOldSite(t)
	dump := filepath.Join(t.TempDir(), "dump")
	check(t, os.WriteFile(dump, run(t, nil, "pg_dump", "--format=custom", s.dsn), 0o600))
	migrate(t, s.dsn)
	migrated := definitions(t, s.dsn)
	lost := nextToken(t, s.current, s.dsn, "nightly")
	restore := func(flags ...string) {
		args := append([]string{"--clean", "--if-exists", "--dbname", s.dsn, dump}, flags...)
		if err := exec.CommandContext(t.Context(), "pg_restore", args...).Run(); err == nil {
			t.Error("pg_restore has reported no error")
		}
	}

	wantUnchanged(t, s.dsn, func() { restore("--single-transaction") })

	// The runs of the new tables no longer match the restored data.
	restore()
	wantUnchanged(t, s.dsn, func() {
		s.expect("run nightly -- true", 64, "DROP SCHEMA")
		s.expect("engine install", 1, "DROP SCHEMA")
		expectOnEngine(t, released, s.dsn, "run nightly -- true", 64, tooOld)
	})

	s.restore(dump)
	s.expect("engine install", 0, "was migrated")
	wantDefinitions(t, s.dsn, migrated)
	wantSuccessor(t, lost, nextToken(t, s.current, s.dsn, "nightly"))
	s.expect("run nightly --once-for done -- true", 75, "succeeded")
}
