// Command goonce runs empty run-once jobs for the benchmark. See ../worker.go. It is also built
// with the baseline's code, so it imports only released packages.
//
//	goonce once|etcd HOST:PORT LOCK CALLERS
//
// Each caller has a lock of its own, and each job a new key.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast"
	"holdfast/engine/cluster"
)

// A runOnce runs a job, and reports whether its key was new.
type runOnce func(lock, key string) (ran bool, err error)

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: goonce once|etcd HOST:PORT LOCK CALLERS")
	}
	callers, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	connect := connectHoldfast
	if os.Args[1] == "etcd" {
		connect = connectEtcd
	}
	run, err := connect(context.Background(), os.Args[2])
	if err == nil {
		err = serve(run, os.Args[3], callers)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func connectHoldfast(ctx context.Context, address string) (runOnce, error) {
	client, err := cluster.Dial(ctx, address, nil)
	if err != nil {
		return nil, err
	}
	return func(lock, key string) (ran bool, err error) {
		_, err = client.Locker().RunOnceFor(ctx, lock, key, func(context.Context, *holdfast.Grant) error {
			ran = true
			return nil
		})
		return ran, err
	}, nil
}

// connectEtcd marks a key as done in the transaction that tests it. That takes one round trip less
// than recording the outcome after the work, as Holdfast does.
func connectEtcd(ctx context.Context, address string) (runOnce, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}})
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client)
	if err != nil {
		return nil, err
	}
	return func(lock, key string) (bool, error) {
		mutex, done := concurrency.NewMutex(session, lock), "done/"+lock+"/"+key
		if err := mutex.Lock(ctx); err != nil {
			return false, err
		}
		isNew := clientv3.Compare(clientv3.CreateRevision(done), "=", 0)
		res, err := client.Txn(ctx).If(mutex.IsOwner(), isNew).Then(clientv3.OpPut(done, "")).Commit()
		return err == nil && res.Succeeded, errors.Join(err, mutex.Unlock(ctx))
	}, nil
}

func serve(run runOnce, prefix string, callers int) error {
	var jobs atomic.Int64
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		duration, err := time.ParseDuration(input.Text() + "s")
		if err != nil {
			return err
		}
		before, end := jobs.Load(), time.Now().Add(duration)
		var group sync.WaitGroup
		for i := range callers {
			group.Go(func() {
				for lock := fmt.Sprint(prefix, "-", i); time.Now().Before(end); {
					if ran, err := run(lock, strconv.FormatInt(jobs.Add(1), 10)); !ran || err != nil {
						log.Fatalf("the job ran: %v; error: %v", ran, err)
					}
				}
			})
		}
		group.Wait()
		fmt.Println(jobs.Load() - before)
	}
	return input.Err()
}
