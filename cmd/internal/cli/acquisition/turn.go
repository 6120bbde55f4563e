package acquisition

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
func (a *Acquisition) takeTurn(ctx context.Context) {
	a.endTurn()
	if !a.isQuiet() || !a.Service.Traits().InDatabase {
		return
	}
	limit := maxStartDelay
	if !a.Acquire.Try {
		limit = min(maxTurnWait, a.Wait.Until.Sub(a.Host.Now())/2)
	}
	if remember := a.Acquire.Remember; remember > 0 {
		limit = min(limit, remember/4) // see [Acquisition.lookPause]
	}
	for deadline := a.Host.Now().Add(limit); ; {
		a.turn = a.Schedule.TryTurn(fmt.Sprint(a.Host.Name, a.Target.Engine))
		if a.turn != nil || a.Host.Now().After(deadline) || !a.Host.Sleep(ctx, turnPause+rand.N(2*turnPause)) {
			return
		}
	}
}

// endTurn is called when the job has its lock, is queued, or has disconnected. It may be repeated.
func (a *Acquisition) endTurn() {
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
