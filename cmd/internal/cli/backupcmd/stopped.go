package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
)

const probeTimeout = 10 * time.Second

// requireStopped fails if a member may be running at one of a list of addresses.
func requireStopped(ctx context.Context, list string, warn func(string, ...any)) error {
	addresses := strings.Split(list, ",")
	for _, address := range addresses {
		if err := flags.CheckAddress(address, false); err != nil {
			return exit.Usagef("--require-stopped %q: %v", address, err)
		}
	}
	results := make([]error, len(addresses))
	var probes sync.WaitGroup
	for i, address := range addresses {
		probes.Go(func() { results[i] = probe(ctx, address) })
	}
	probes.Wait()
	var refusal error
	for i, address := range addresses {
		refusal = cmp.Or(refusal, checkStopped(address, results[i], warn))
	}
	if refusal != nil {
		return exit.WithCode(exit.Failure, fmt.Errorf("nothing was restored: %w; stop all members first", refusal))
	}
	return nil
}

func probe(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return err
}

// checkStopped interprets the result of connecting to a member.
func checkStopped(address string, result error, warn func(string, ...any)) error {
	lookup, unresolved := errors.AsType[*net.DNSError](result)
	switch {
	case result == nil:
		return fmt.Errorf("a member is still running at %s", address)
	case unresolved:
		// A deleted pod has no name. A name server without an upstream reports that as a
		// failure, which must not make a restore impossible.
		if !lookup.IsNotFound {
			warn("warning: cannot check that %s is stopped: %v", address, lookup)
		}
		return nil
	case errors.Is(result, syscall.ECONNREFUSED):
		return nil
	default:
		return fmt.Errorf("the member at %s may be running but cut off (%w)", address, result)
	}
}
