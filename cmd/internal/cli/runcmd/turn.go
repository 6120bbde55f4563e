package runcmd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"syscall"
	"time"
)

// A random delay spreads the scheduled starts only if the database keeps up with them. If it is
// slow, their connections pile up. So the jobs of one host also take turns at connecting. A turn
// protects no data, and a job that cannot get one goes ahead without it.

const (
	// turnsPerHost is how many jobs of a host may be starting, or looking at their keys, at once.
	turnsPerHost = 6
	maxTurnWait  = 30 * time.Second
	turnPause    = 100 * time.Millisecond
)

// takeTurn waits until this job may connect. It ends the job's previous turn.
func (a *acquisition) takeTurn(ctx context.Context) {
	a.endTurn()
	if !a.isQuiet() || !a.service.Traits().InDatabase {
		return
	}
	limit := maxStartDelay
	if !a.acquire.Try {
		limit = min(maxTurnWait, a.wait.Until.Sub(a.host.now())/2)
	}
	if remember := a.acquire.Remember; remember > 0 {
		limit = min(limit, remember/4) // see [acquisition.lookPause]
	}
	for deadline := a.host.now().Add(limit); ; {
		a.turn = a.host.tryTurn(fmt.Sprint(a.host.name, a.target.Engine))
		if a.turn != nil || a.host.now().After(deadline) || !a.host.sleep(ctx, turnPause+rand.N(2*turnPause)) {
			return
		}
	}
}

// endTurn is called when the job has its lock, is queued, or has disconnected. It may be repeated.
func (a *acquisition) endTurn() {
	if a.turn != nil {
		a.turn()
	}
}

// tryTurn returns the function that ends a turn of a group, or nil if all its turns are taken. A
// turn is the name of an abstract socket, which needs no file and is freed when its process dies.
func tryTurn(group string) (end func()) {
	if runtime.GOOS != "linux" {
		return func() {}
	}
	for i := range turnsPerHost {
		socket, err := net.ListenPacket("unixgram", fmt.Sprintf("@holdfast-turn-%d-%.8x-%d", os.Getuid(), sha256.Sum256([]byte(group)), i))
		if err == nil {
			return func() { _ = socket.Close() }
		} else if !errors.Is(err, syscall.EADDRINUSE) {
			return func() {} // a sandbox may forbid such sockets
		}
	}
	return nil
}
