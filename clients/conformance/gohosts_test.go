//go:build integration && linux

package conformance

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"time"

	"holdfast"
	"holdfast/elect"
	"holdfast/engine/cluster"
	"holdfast/gate/httpgate"
	"holdfast/gate/sqlgate"
)

// hostsArgument makes the Go or Java adapter act as a host adapter.
const hostsArgument = "hosts"

// goPools are the pools of the Go host adapter, by URL.
type goPools map[string]*sql.DB

var mysqlURL = regexp.MustCompile(`^mysql://(.*)@(.*)/`)

type goHost struct {
	client *cluster.Client
	locks  []string
	arm    map[string]holdfast.AcquireOption // by lock
}

func runGoHosts() {
	hosts, pools := map[int]*goHost{}, goPools{}
	for input := json.NewDecoder(os.Stdin); ; {
		var c hostCommand
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		switch c.Op {
		case "open":
			h, err := openGoHost(c, pools)
			hosts[c.ID] = h
			emit(event{Event: "opened", ID: c.ID}, err)
		case "call":
			go hosts[c.ID].call(c)
		case "query":
			go func(pool *sql.DB) {
				if _, err := pool.Exec(c.SQL); err != nil {
					log.Fatal(err)
				}
			}(pools[c.Gate])
		}
	}
}

func (pools goPools) openGate(url, lock string) (holdfast.Gate, error) {
	if strings.HasPrefix(url, "http") {
		return httpgate.NewRemote(httpgate.RemoteConfig{URL: url, Lock: lock})
	}
	isMySQL := strings.HasPrefix(url, "mysql")
	if pools[url] == nil {
		driver, dsn := "pgx", url
		if isMySQL {
			driver = "mysql"
			dsn = mysqlURL.ReplaceAllString(url, "$1@tcp($2)/")
		}
		pool, err := sql.Open(driver, dsn)
		if err != nil {
			return nil, err
		}
		pool.SetMaxOpenConns(poolSize)
		pools[url] = pool
	}
	if isMySQL {
		return sqlgate.NewMySQL(context.Background(), pools[url], sqlgate.Config{Lock: lock})
	}
	return sqlgate.NewPostgres(context.Background(), pools[url], sqlgate.Config{Lock: lock})
}

func openGoHost(c hostCommand, pools goPools) (*goHost, error) {
	h := &goHost{locks: c.Locks, arm: map[string]holdfast.AcquireOption{}}
	for _, lock := range c.Locks {
		var gates []holdfast.Gate
		if c.Gate != "" {
			gate, err := pools.openGate(c.Gate, lock)
			if err != nil {
				return nil, err
			}
			gates = append(gates, gate)
		}
		h.arm[lock] = holdfast.Arm(gates...)
	}
	var err error
	h.client, err = cluster.Dial(context.Background(), c.Servers, &cluster.Options{TTL: milliseconds(c.TTLMs), Label: c.Label, Logger: slog.Default()})
	return h, err
}

func (h *goHost) call(c hostCommand) {
	emit(event{Event: "calling", ID: c.ID}, nil)
	skipped, err := h.run(c.Call, milliseconds(c.WaitMs), func(context.Context, *holdfast.Grant) error {
		emit(event{Event: "worked", ID: c.ID}, nil)
		return nil
	})
	if skipped {
		emit(event{Event: "skipped", ID: c.ID}, nil)
	} else {
		emit(event{Event: "returned", ID: c.ID}, err)
	}
}

func (h *goHost) run(kind callKind, wait time.Duration, work func(context.Context, *holdfast.Grant) error) (skipped bool, _ error) {
	ctx, locker, lock := context.Background(), h.client.Locker(), h.locks[0]
	switch kind {
	case lockCall:
		return false, locker.Run(ctx, lock, work, h.arm[lock], holdfast.WaitAtMost(wait))
	case jobCall:
		opts := []holdfast.AcquireOption{h.arm[lock]}
		if wait > 0 {
			opts = append(opts, holdfast.WaitAtMost(wait))
		}
		result, err := locker.RunOnceFor(ctx, lock, jobKey, work, opts...)
		return result.Skipped != "", err
	case electionCall:
		elector, err := elect.New(locker, lock, &elect.Options{Acquire: []holdfast.AcquireOption{h.arm[lock]}, StopOnReturn: true, Logger: slog.Default()})
		if err != nil {
			return false, err
		}
		return false, elector.Run(ctx, work)
	case oncePerCall:
		period, err := cluster.AcquireOptions{OncePer: time.Hour}.Option()
		if err != nil {
			return false, err
		}
		return false, locker.Run(ctx, lock, work, period, h.arm[lock], holdfast.WaitAtMost(wait))
	case setCall:
		var wants []holdfast.Want
		for _, name := range h.locks {
			wants = append(wants, holdfast.Named(name, h.arm[name]))
		}
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		return false, locker.RunAll(ctx, wants, func(ctx context.Context, _ *holdfast.Set) error { return work(ctx, nil) })
	}
	return false, errors.New("unknown call")
}
