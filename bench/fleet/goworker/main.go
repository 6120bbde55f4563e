// Goworker runs the Go clients of bench/fleet, which describes its input and output. Its
// argument is "holdfast" or "etcd". It uses only released names, so that it also builds
// against an earlier release. Like an application, it asks for a lost lock again.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/server/tlsfiles"
)

// An acquire waits for a lock, and returns a context that ends when it is lost.
type acquire func(ctx context.Context, name string) (context.Context, error)

type dialer func(ctx context.Context, servers string, files *tlsfiles.Set) (acquire, error)

func main() {
	dial := map[string]dialer{"holdfast": dialHoldfast, "etcd": dialEtcd}[os.Args[len(os.Args)-1]]
	if dial == nil {
		log.Fatal("usage: goworker holdfast|etcd")
	}
	paths := tlsfiles.Files{CA: os.Getenv("HOLDFAST_CA"), Cert: os.Getenv("HOLDFAST_CERT"), Key: os.Getenv("HOLDFAST_KEY")}
	files, err := tlsfiles.Open(paths, tlsfiles.Options{Role: tlsfiles.Client})
	if err != nil {
		log.Fatal(err)
	}
	for names := bufio.NewScanner(os.Stdin); names.Scan(); {
		go hold(context.Background(), dial, files, names.Text())
	}
}

func hold(ctx context.Context, dial dialer, files *tlsfiles.Set, name string) {
	report := func(what string, err error) {
		fmt.Printf("%s %q\n", what, err)
		<-time.After(time.Second)
	}
	servers := os.Getenv("HOLDFAST_SERVER")
	lock, err := dial(ctx, servers, files)
	for ; err != nil; lock, err = dial(ctx, servers, files) {
		report("failed", err)
	}
	fmt.Println("asked")
	for {
		held, err := lock(ctx, name)
		if err != nil {
			report("failed", err)
			continue
		}
		fmt.Println("held")
		<-held.Done()
		report("lost", context.Cause(held))
	}
}

func dialHoldfast(ctx context.Context, _ string, _ *tlsfiles.Set) (acquire, error) {
	client, err := cluster.DialEnv(ctx, nil)
	if err != nil {
		return nil, err
	}
	var grant *holdfast.Grant // a grant without a reference would be released
	return func(ctx context.Context, name string) (_ context.Context, err error) {
		if grant != nil {
			_ = grant.Release(ctx) // it was lost
		}
		if grant, err = client.Locker().Acquire(ctx, name); err != nil {
			return nil, err
		}
		return grant.Context(), nil
	}, nil
}

func dialEtcd(_ context.Context, servers string, files *tlsfiles.Set) (acquire, error) {
	// DialTimeout also limits the wait for a lease's first keepalive response.
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(servers, ","), DialTimeout: holdfast.DefaultTTL, TLS: files.Client(), Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	return func(_ context.Context, name string) (context.Context, error) {
		session, err := concurrency.NewSession(client, concurrency.WithTTL(int(holdfast.DefaultTTL.Seconds())))
		if err != nil {
			return nil, err
		}
		if err := concurrency.NewMutex(session, name).Lock(session.Ctx()); err != nil {
			session.Orphan()
			return nil, err
		}
		return session.Ctx(), nil
	}, nil
}
