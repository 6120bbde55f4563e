package history

import (
	"slices"
	"strings"

	"holdfast/internal/state/ending"
)

// The limits of one class.
const (
	maxRecords   = 10_000
	maxTextBytes = 2 << 20
)

// records are the newest records of one class.
type records struct {
	queue     []*ending.Record // oldest first
	byLock    map[string][]*ending.Record
	textBytes int
	// These are Unix times in milliseconds.
	completeFrom, omittedAt int64
}

// add keeps a copy of r, and drops the oldest records beyond the limits.
func (c *records) add(r *ending.Record) {
	kept := new(*r)
	// A text may be part of a request's larger buffer, which the limit would not count.
	for _, text := range [...]*string{&kept.Lock, &kept.Label, &kept.Host, &kept.By, &kept.FreedBy, &kept.Key, &kept.Reason, &kept.Signal} {
		*text = strings.Clone(*text)
	}
	if c.byLock == nil {
		c.byLock = map[string][]*ending.Record{}
	}
	c.queue = append(c.queue, kept)
	c.byLock[kept.Lock] = append(c.byLock[kept.Lock], kept)
	c.textBytes += kept.TextBytes()
	for len(c.queue) > maxRecords || c.textBytes > maxTextBytes {
		c.dropOldest()
	}
}

func (c *records) dropOldest() {
	r := c.queue[0]
	c.queue[0] = nil
	c.queue = c.queue[1:]
	c.textBytes -= r.TextBytes()
	c.completeFrom = max(c.completeFrom, timeOf(r).UnixMilli())

	list := c.byLock[r.Lock]
	list[0] = nil
	switch list = list[1:]; {
	case len(list) == 0:
		delete(c.byLock, r.Lock)
	case len(list)&(len(list)-1) == 0:
		// A lock that once had many records must not keep their array.
		c.byLock[r.Lock] = slices.Clone(list)
	default:
		c.byLock[r.Lock] = list
	}
}

// newest returns at most limit records of a lock up to a revision, newest first, and the
// time after which they are complete.
func (c *records) newest(lock string, upTo int64, limit int) (list []*ending.Record, completeFrom int64) {
	for _, r := range slices.Backward(c.byLock[lock]) {
		if len(list) == limit {
			return list, max(c.completeFrom, timeOf(r).UnixMilli())
		}
		if r.Revision <= upTo {
			list = append(list, r)
		}
	}
	return list, c.completeFrom
}
