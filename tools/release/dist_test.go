//go:build integration

package release

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/venv"
)

const root = "../.."

// sh runs a script in dir with the arguments $1, $2, … and returns its standard output.
func sh(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func contains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("missing %q in:\n%s", want, text)
		}
	}
}

// drill runs the drill in an empty directory, with an empty environment.
func drill(t *testing.T, binary string) {
	t.Helper()
	contains(t, sh(t, t.TempDir(), `env -i "$1" drill`, binary), "CORRUPTED", "REFUSED", "WHOLE")
}

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	relativeLink = regexp.MustCompile(`(?:\]\(|\b(?:src|srcset|href)=")([^)"#:]+)[)"#]`)
)

// checkLinks requires every file that a page under dir links to.
func checkLinks(t *testing.T, dir string) {
	t.Helper()
	links := 0
	for page := range strings.SplitSeq(sh(t, dir, "find . -name '*.md'"), "\n") {
		for _, m := range relativeLink.FindAllStringSubmatch(codeBlock.ReplaceAllString(sh(t, dir, `cat "$1"`, page), ""), -1) {
			links++
			if _, err := os.Stat(filepath.Join(dir, filepath.Dir(page), m[1])); err != nil {
				t.Errorf("%s links to a missing file: %v", page, err)
			}
		}
	}
	if links < 100 {
		t.Errorf("found only %d links", links)
	}
}

// useClients installs the wheel and the npm tarball outside the checkout, and takes a lock
// with each. The clients' own tests run the examples of their pages.
func useClients(t *testing.T, dist, server string) {
	const python = `
import holdfast
with holdfast.Client().lock("wheel") as grant:
    print(grant.token)`
	contains(t, sh(t, t.TempDir(), `
		"$4" -m pip install --quiet --no-index --no-deps --target . "$1"/*.whl
		test -f holdfast/py.typed
		HOLDFAST_SERVER=$2 "$4" -c "$3"`, dist, server, python, testutil.Must(venv.Python())(t)), ".x0.wheel")
	const node = `
import { Client } from "holdfast-client";
await new Client().withLock("tarball", (grant) => console.log(grant.token));`
	contains(t, sh(t, t.TempDir(), `
		npm install --prefix . --offline --no-audit --no-fund "$1"/*.tgz
		test -f node_modules/holdfast-client/dist/index.d.ts
		HOLDFAST_SERVER=$2 node --input-type module -e "$3"`, dist, server, node), ".x0.tarball")
}

func TestDist(t *testing.T) {
	if os.Getenv("HOLDFAST_SOAK") == "" {
		t.Setenv("DIST_BUILD", "go build") // the release flags would recompile every dependency
	}
	dir := t.TempDir()
	if out := sh(t, root, `make dist DIST="$1" VERSION=v1.2.3-rc1 TARGETS=linux/$2`, dir, runtime.GOARCH); strings.Contains(out, "needs:") {
		t.Errorf("make dist asks for programs that it has:\n%s", out)
	}
	contains(t, sh(t, dir, "sha256sum --check SHA256SUMS"), ".tar.gz: OK", ".deb: OK", ".whl: OK", ".tgz: OK")
	if got := sh(t, root, "bin/wheel-venv/bin/python -m pip freeze --all --exclude pip | cut -d= -f1"); got != "setuptools" {
		t.Errorf("the wheel needs only setuptools, and was built with: %s", got)
	}

	t.Run("archive", func(t *testing.T) {
		files := t.TempDir()
		sh(t, dir, `tar -xf holdfast_*.tar.gz --strip-components 1 -C "$1"`, files)
		contains(t, sh(t, files, "./holdfast version"), "v1.2.3-rc1")
		contains(t, sh(t, files, "grep '^==>' THIRD_PARTY_LICENSES"), "go.etcd.io/raft")
		if strings.Contains(sh(t, files, "go version -m holdfast"), "md2man") {
			t.Error("the binary links the man page renderer")
		}
		checkLinks(t, files)
		drill(t, filepath.Join(files, "holdfast"))
		useClients(t, dir, serve(t, filepath.Join(files, "holdfast")))
	})
	t.Run("install page", func(t *testing.T) {
		script := strings.NewReplacer("sudo ", "", "/usr/local/bin", "bin", "amd64", runtime.GOARCH).Replace(pageBlock(t, "docs/start/install.md", "tar -x"))
		contains(t, sh(t, t.TempDir(), `ln -s "$1"/* .; mkdir bin; `+script+"bin/holdfast version", dir), "v1.2.3-rc1")
	})
	t.Run("production page", func(t *testing.T) { followProductionPage(t, dir) })
	t.Run("maven", func(t *testing.T) {
		files := t.TempDir()
		contains(t, sh(t, dir, `tar -xf holdfast-maven-*.tar.gz --strip-components 2 -C "$1"; cd "$1"; echo *`, files), "holdfast-client holdfast-parent holdfast-shedlock holdfast-spring holdfast-spring-boot-starter")
		sh(t, files, `for module in holdfast-client holdfast-s*; do ls "$module"/*/*-sources.jar "$module"/*/*-javadoc.jar || exit; done`)
		classes := sh(t, files, "jar --list --file holdfast-client/*/*[0-9].jar")
		if contains(t, classes, "holdfast/HoldfastClient.class", "META-INF/LICENSE"); strings.Contains(classes, "tools/jackson/") {
			t.Error("the client's copy of Jackson is not relocated")
		}
	})
	t.Run("deb", func(t *testing.T) {
		files := t.TempDir()
		contains(t, sh(t, dir, `dpkg-deb --raw-extract *.deb "$1"; dpkg-deb --field *.deb`, files), "Version: 1.2.3~rc1")
		contains(t, sh(t, files, "zcat usr/share/man/man1/holdfast-lock-list.1.gz"), ".TH", "--server")
		contains(t, sh(t, files, ". usr/share/bash-completion/completions/holdfast; complete -p"), "holdfast")
		contains(t, sh(t, files, "cat usr/lib/systemd/system/holdfast.service"), "\nStartLimitIntervalSec=0\n\n[Service]",
			"ExecStart=/usr/bin/holdfast serve --config "+sh(t, files, "cat DEBIAN/conffiles"))
		contains(t, sh(t, files, "echo *"), "DEBIAN etc usr")
		checkLinks(t, filepath.Join(files, "usr/share/doc/holdfast"))
		sh(t, dir, `tar -xOf holdfast_*.tar.gz "$(basename holdfast_*.tar.gz .tar.gz)/holdfast" | cmp - "$1/usr/bin/holdfast"`, files)
		serve(t, filepath.Join(files, "usr/bin/holdfast"), "--config", filepath.Join(files, "etc/holdfast/holdfast.yaml"))
	})
}

func TestDistRefusesBadSettings(t *testing.T) {
	for setting, want := range map[string]string{"TARGETS=linux": "unsupported target", "TARGETS=": "is empty", "VERSION=a/b": "invalid VERSION", "CLIENTS=ruby": "unknown client"} {
		contains(t, sh(t, root, `! make dist DIST="$1" "$2" 2>&1`, t.TempDir(), setting), want)
	}
}
