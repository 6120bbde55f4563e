// Package buildinfo reports the version of this binary.
package buildinfo

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"holdfast/internal/base/lazyregexp"
)

// Release is the number of this tree. The Makefile reads it, and the packages and the Helm
// chart carry the same.
const Release = "v0.16.0"

// Version is the name of a build that the Makefile made, set by package main.
var Version string

// untagged matches the version that Go gives a commit without a tag, and captures its hash.
var untagged = lazyregexp.New(`[-.]\d{14}-([0-9a-f]{12})(\+dirty)?$`)

// Info is what version prints.
type Info struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"` // of the source
	Modified bool   `json:"modified"`           // the source had local changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// Read returns the version of the running binary.
func Read() Info {
	v := Info{Version: Version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if ok && v.Version == "" {
		v.Version = cmp.Or(info.Main.Replace, &info.Main).Version // an install by git URL uses a replace
	}
	if m := untagged().FindStringSubmatch(v.Version); m != nil {
		v.Version, v.Revision = Release, m[1]
	} else if v.Version == "" || v.Version == "(devel)" {
		v.Version = Release
	}
	if !ok {
		return v
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Revision = s.Value
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	return v
}

// String is the version on one line.
func (v Info) String() string {
	text := "holdfast " + v.Version
	if v.Revision != "" {
		text += " (" + v.Revision
		if v.Modified {
			text += ", modified"
		}
		text += ")"
	}
	return fmt.Sprintf("%s %s %s", text, v.Go, v.Platform)
}
