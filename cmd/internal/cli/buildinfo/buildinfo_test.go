package buildinfo

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestVersionsAgree(t *testing.T) {
	for _, c := range []struct{ file, pattern string }{
		{"clients/python/pyproject.toml", `(?m)^version = "(.*)"`},
		{"clients/python/src/holdfast/__init__.py", `__version__ = "(.*)"`},
		{"package.json", `"version": "(.*)"`},
		{"docs/clients/java.md", `<version>(.*)</version>`},
		{"docs/clients/spring.md", `<version>(.*)</version>`},
		{"clients/node/package.json", `"version": "(.*)"`},
		{"clients/node/package-lock.json", `"name": "holdfast-client",\s+"version": "(.*)"`},
		{"clients/java/pom.xml", `holdfast-parent</artifactId>\s+<version>(.*)</version>`},
		{"deploy/helm/holdfast/Chart.yaml", `(?m)^(?:version: |appVersion: v)(.*)`},
		{"docs/operate/upgrade.md", `describes release ([\d.]+),`},
		{"CHANGELOG.md", `\A# Release notes\n[^#]*## (\S+)`},
		{"docs/clients/typescript.md", `holdfast-client-([\d.]+)\.tgz`},
		{"README.md", `\[release ([\d.]+)\]`},
	} {
		text, err := os.ReadFile(filepath.Join("../../../..", c.file))
		found := regexp.MustCompile(c.pattern).FindAllStringSubmatch(string(text), -1)
		if len(found) == 0 {
			t.Errorf("%s has no version (read error: %v)", c.file, err)
		}
		for _, m := range found {
			if want := strings.TrimPrefix(Release, "v"); m[1] != want {
				t.Errorf("%s has version %s, want %s", c.file, m[1], want)
			}
		}
	}
}

func TestBuildWithoutATagHasTheReleasesNumber(t *testing.T) {
	defer func() { Version = "" }()
	for name, want := range map[string]string{
		"":                                   Release,
		"v0.0.0-20260102030405-0123456789ab": Release,
		"v0.3.1-0.20260102030405-0123456789ab+dirty": Release,
		"v1.2.3-rc1": "v1.2.3-rc1",
	} {
		if Version = name; Read().Version != want {
			t.Errorf("a build named %q has version %q, want %q", name, Read().Version, want)
		}
	}
}
