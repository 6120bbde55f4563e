package calendar

import (
	"strings"
	"testing"
)

func TestIntactZonesHaveTheirPastOffsets(t *testing.T) {
	names := 0
	for line := range strings.Lines(pastOffsets) {
		fields := strings.Fields(line)
		for _, name := range fields[1:] {
			names++
			if zone, err := readZone(name); err != nil || zone.String() != name || offsetsIn2019(zone) != fields[0] {
				t.Errorf("%s: got %v, %v", name, zone, err)
			}
		}
	}
	if names < 500 {
		t.Errorf("the table has only %d zones", names)
	}
}
