package majority

import (
	"errors"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"holdfast/driver"
)

var (
	errCluster  = errors.New("the server runs in cluster mode, which is not supported: use a standalone server")
	errSentinel = errors.New("the server is a Sentinel: connect to the primary, or use a redis+sentinel:// address (in Go, redis.NewFailoverClient)")
)

// refused reports whether err is a reply of the server, so that the command cannot
// run later.
func refused(err error) bool {
	_, ok := errors.AsType[redis.Error](err)
	return ok
}

// kindOf classifies the error of one server. Only Unavailable is worth a retry.
func kindOf(err error) driver.Kind {
	reply, ok := errors.AsType[redis.Error](err)
	// Errors inside a script have prefixes that differ between versions.
	says := func(texts ...string) bool {
		return ok && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(reply.Error(), text) })
	}
	switch {
	case says("NOAUTH", "WRONGPASS", "NOPERM", "DENIED", "unauthenticated", "invalid password", "ERR AUTH", "ACL failure", "The user executing the script"):
		return driver.Denied
	case errors.Is(err, errCluster), errors.Is(err, errSentinel),
		says("WRONGTYPE", "MOVED", "CROSSSLOT", "cluster mode", "DB index", "unknown command", "Unknown Redis command"):
		return driver.Invalid
	}
	return driver.Unavailable
}
