package calendar

import (
	_ "embed"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A zone's file can have the rules of another zone. An image's /etc/localtime is a link to such a
// file, usually that of UTC, so a mount or a copy onto the link replaces that file. Package time
// reads its embedded rules only for a file that is missing.

// pastOffsets has the zones of the IANA database, after their offsets in minutes on the days of
// [offsetsIn2019]. Releases of the database agree about those, so the table needs no updates. It leaves
// out Antarctica, whose past has been corrected since.
//
//go:embed offsets_2019.txt
var pastOffsets string

// utcNames are the names of UTC, with or without "Etc/".
var utcNames = []string{"UTC", "UCT", "GMT", "GMT0", "GMT+0", "GMT-0", "Greenwich", "Universal", "Zulu"}

var errOtherRules = errors.New("another zone's rules, as when /etc/localtime is mounted over it")

// readZone is [time.LoadLocation], but never returns a replaced file under its old name.
func readZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	switch {
	case err != nil || !hasOtherPast(zone):
		return zone, err
	case slices.Contains(utcNames, strings.TrimPrefix(name, "Etc/")):
		return time.FixedZone(name, 0), nil
	case !isLinkedAsLocal(name):
		return zone, nil // this host has other rules for it; see [Calendar.IsTwin]
	}
	return nil, fmt.Errorf("this host's file for the time zone %s has %w: remove that mount", name, errOtherRules)
}

// isLinkedAsLocal reports whether /etc/localtime leads to the file of a zone, which may be an alias.
func isLinkedAsLocal(name string) bool {
	target, _ := filepath.EvalSymlinks("/etc/localtime")
	database, _, found := strings.Cut(target, "zoneinfo/")
	own, err := filepath.EvalSymlinks(filepath.Join(database, "zoneinfo", name))
	return found && err == nil && own == target
}

// hasOtherPast reports whether a zone is known to have had other offsets than its rules say.
func hasOtherPast(zone *time.Location) bool {
	for line := range strings.Lines(pastOffsets) {
		if fields := strings.Fields(line); slices.Contains(fields[1:], zone.String()) {
			return fields[0] != offsetsIn2019(zone)
		}
	}
	return false
}

// offsetsIn2019 uses a day in winter, one in summer, and one on which only North America has summer time.
func offsetsIn2019(zone *time.Location) string {
	minutes := func(month time.Month, day int) int {
		return int(offsetAt(time.Date(2019, month, day, 0, 0, 0, 0, time.UTC).In(zone)).Minutes())
	}
	return fmt.Sprintf("%d,%d,%d", minutes(time.January, 15), minutes(time.March, 20), minutes(time.July, 15))
}
