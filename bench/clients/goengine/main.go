// Command goengine takes and releases a lock on the PostgreSQL engine for the benchmark. See
// ../worker.go. It is also built with the baseline's code, so it imports only released packages.
//
//	goengine engine HOST:PORT LOCK CALLERS
//
// All callers use the same lock.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
)

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: goengine engine HOST:PORT LOCK CALLERS")
	}
	if err := serve(context.Background(), os.Args[2], os.Args[3], os.Args[4]); err != nil {
		log.Fatal(err)
	}
}

func serve(ctx context.Context, address, lock, callerCount string) error {
	callers, err := strconv.Atoi(callerCount)
	if err != nil {
		return err
	}
	locker, err := pglock.Connect(ctx, "postgres://postgres@"+address+"/postgres", nil)
	if err != nil {
		return err
	}
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		var seconds, hold float64
		if n, err := fmt.Sscan(input.Text(), &seconds, &hold); n == 0 {
			return err
		}
		var pairs atomic.Int64
		work := func(ctx context.Context, _ *holdfast.Grant) error {
			if hold > 0 {
				select {
				case <-time.After(time.Duration(hold * float64(time.Second))):
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			pairs.Add(1)
			return nil
		}
		began := time.Now()
		var group sync.WaitGroup
		for range callers {
			group.Go(func() {
				for time.Since(began).Seconds() < seconds {
					if err := locker.Run(ctx, lock+"-0", work); err != nil {
						log.Fatal(err)
					}
				}
			})
		}
		group.Wait()
		fmt.Println(pairs.Load())
	}
	return input.Err()
}
