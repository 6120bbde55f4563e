//go:build integration

package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/redistest"
)

// --arm and --dsn had a parser of their own, which refused most spellings of --engine.
func TestRedisAddressForms(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(shortDir(t), "r.sock")
	server := redistest.Start(t, "--unixsocket", socket)
	server.Must("ACL SETUSER app on >a:b@c ~* +@all")
	sentinel := redistest.StartSentinel(t)
	sentinel.Must("SENTINEL MONITOR main " + server.HostAndPort() + " 1")
	env := dev(t).on()
	for i, address := range []string{
		"redis://app:a:b@c@" + server.Addr + "/2/",
		"valkey://" + server.Addr + "?database=2&socket_timeout=5&keyPrefix=app:",
		"redis://" + server.Addr + "/2?maxmemory-policy=noeviction\n",
		"unix://" + socket + "?db=2",
		"redis+sentinel://" + sentinel.Addr + "/main/2",
		"redis://" + sentinel.Addr + "/2?master_name=main",
	} {
		lock := fmt.Sprint("lock-", i)
		run(t, exit.OK, nil, "run", lock, "--ttl=5m", "--engine", address, "--", "true")
		run(t, exit.OK, env, "run", lock, "--ttl=5m", "--arm", "redis="+address, "--", "true")
		for _, dsn := range []string{address, "redis://" + server.Addr + "/2"} {
			run(t, exit.OK, []string{"HOLDFAST_DSN=" + dsn}, "gate", "show", "--kind", "redis", "--lock", lock)
		}
	}
}

// Redis waits for the rest of a handshake that it takes for a command, which looked like an outage.
func TestRedisAddressMistakes(t *testing.T) {
	t.Parallel()
	env := dev(t).on()
	for address, says := range map[string]string{
		"rediss://" + redistest.Start(t).Addr: "TLS handshake fails, because that port answers without TLS",
		"sentinel://a:26379;sentinel://b":     "redis+sentinel://a:26379,b:26379/NAME",
	} {
		var programs []*program
		for _, command := range []string{
			"run a --no-wait --engine ADDRESS -- true",
			"run a --arm redis=ADDRESS -- true",
			"gate init --kind redis --lock a --dsn ADDRESS",
		} {
			programs = append(programs, start(t, env, strings.Fields(strings.Replace(command, "ADDRESS", address, 1))...))
		}
		for _, p := range programs {
			p.expect(exit.Usage).says(says)
		}
	}
}
