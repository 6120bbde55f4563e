package redisgate

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// convertExpiries returns c with each duration that is an expiry in the unit that Redis expects.
// go-redis would send nanoseconds, so the key would practically never expire.
func convertExpiries(name string, c Command) (Command, error) {
	converted := slices.Clone(c)
	for i, word := range c {
		if p, ok := word.(*time.Duration); ok && p != nil {
			word = *p
		}
		d, ok := word.(time.Duration)
		if !ok {
			continue
		}
		unit := unitAt(strings.ToLower(name), c, i)
		if unit == time.Second && d%unit != 0 || d > 0 && d < unit {
			return nil, fmt.Errorf("%w: word %d of %s is %v: want a multiple of %v", ErrCommand, i+1, name, d, unit)
		}
		converted[i] = int64(d / unit)
	}
	return converted, nil
}

// unitAt returns the unit of a duration in word i. One that is a stored value stays in
// nanoseconds, which is how go-redis reads it back.
func unitAt(name string, c Command, i int) time.Duration {
	option := ""
	if i > 2 && slices.Contains([]string{"set", "getex", "hgetex", "hsetex", "msetex"}, name) {
		option = strings.ToLower(fmt.Sprintf("%s", c[i-1]))
	}
	switch {
	case option == "ex", i == 2 && slices.Contains([]string{"expire", "hexpire", "setex"}, name):
		return time.Second
	case option == "px", i == 2 && slices.Contains([]string{"pexpire", "hpexpire", "psetex", "restore"}, name):
		return time.Millisecond
	}
	return time.Nanosecond
}
