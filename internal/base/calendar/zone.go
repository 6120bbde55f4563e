package calendar

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // the container image has no zone files
	"unicode"

	"holdfast/internal/base/input"
)

// zones caches by name. Only valid names enter it, so the database bounds its size.
var zones sync.Map

func loadZone(typed string) (*time.Location, error) {
	name := input.Clean(typed)
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	for _, name := range []string{name, strings.ToUpper(name), titleCase(name)} {
		// Hosts differ in their local zones, so those have no name that all can use.
		if name == "" || name == "Local" || name == "localtime" || name != path.Clean(name) {
			continue
		}
		zone, err := readZone(name)
		if errors.Is(err, errOtherRules) {
			return nil, err
		} else if err == nil {
			cached, _ := zones.LoadOrStore(name, zone)
			return cached.(*time.Location), nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %s: want a name such as Europe/Berlin or UTC", input.Quote(typed))
}

// titleCase spells a name as most zones do: "america/new york" becomes "America/New_York".
func titleCase(name string) string {
	inWord := false
	name = strings.Map(func(r rune) rune {
		first := !inWord
		if inWord = unicode.IsLetter(r); first {
			return unicode.ToUpper(r)
		}
		return unicode.ToLower(r)
	}, strings.Join(strings.Fields(name), "_"))
	return strings.NewReplacer("Utc", "UTC", "Gmt", "GMT", "Us/", "US/", "_Of_", "_of_", "_Es_", "_es_", "-Au-", "-au-").Replace(name)
}

// HostZone returns the name of this host's time zone, from CRON_TZ, TZ or /etc/localtime.
func HostZone() (string, error) { return hostZone("/etc") }

func hostZone(etc string) (string, error) {
	name, set := input.Getenv("CRON_TZ"), true
	if name == "" {
		name, set = os.LookupEnv("TZ")
	}
	file := strings.TrimPrefix(input.Clean(name), ":")
	switch {
	case !set:
		file = path.Join(etc, "localtime")
	case file == "":
		return "UTC", nil
	case !path.IsAbs(file):
		_, err := loadZone(file)
		return file, err
	}
	return zoneInFile(etc, file)
}

// SystemZone returns the name of the zone in /etc/localtime, whatever the environment says.
func SystemZone() (string, error) { return zoneInFile("/etc", "/etc/localtime") }

func zoneInFile(etc, file string) (string, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return "UTC", nil // as in the C library
	}
	// The file may be a link into the database, or a copy whose name is in another file. Either
	// can be out of date, as in a container that has the host's file mounted over its own.
	target, _ := os.Readlink(file)
	_, linked, _ := strings.Cut(cmp.Or(target, file), "zoneinfo/")
	noted, _ := os.ReadFile(path.Join(etc, "timezone"))
	actual, err := time.LoadLocationFromTZData(file, data)
	for _, name := range []string{linked, strings.TrimSpace(string(noted)), "UTC"} {
		if zone, unknown := loadZone(name); err == nil && unknown == nil && sameOffsets(zone, actual, time.Now()) {
			return name, nil
		}
	}
	return "", fmt.Errorf("the time zone in %s has no known name", file)
}

// sameOffsets reports whether two zones agree on each day of the year after now.
func sameOffsets(a, b *time.Location, now time.Time) bool {
	for day := 0; day < 366 && a != b; day++ {
		if t := now.AddDate(0, 0, day); offsetAt(t.In(a)) != offsetAt(t.In(b)) {
			return false
		}
	}
	return true
}
