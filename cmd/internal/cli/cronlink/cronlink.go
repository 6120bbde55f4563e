// Package cronlink connects "holdfast cron" with the "holdfast run" that it starts for an occurrence.
//
// They share two pipes. On the first, cron sends an [Order], and then closes the pipe to end a run
// that is still waiting. A signal could not do that, because it might arrive just after the command's
// start, and would then fail the occurrence on all hosts. On the second pipe, the run reports that it
// has started its command.
package cronlink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"

	"holdfast/internal/base/calendar"
)

// Flag is the hidden flag of run that says that the process has the pipes.
const Flag = "started-by-cron"

// The run's descriptors, which follow the standard ones.
const ordersFD, reportsFD = 3, 4

// An Order tells a run what it would otherwise infer from its own clock and host. Those may have
// changed since cron chose the occurrence.
type Order struct {
	Occurrence calendar.Occurrence
	Zone       string
	CatchesUp  bool // the occurrence was due before cron started
}

// A Parent is cron's end of the pipes.
type Parent struct {
	orders, reports *os.File
	// Inherited are the run's descriptors from 3 up. The caller closes them once it has started the run.
	Inherited []*os.File
}

// New creates the pipes for one run, and sends its order.
func New(order Order) (*Parent, error) {
	ordersOut, orders, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	reports, reportsIn, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, ordersOut.Close(), orders.Close())
	}
	p := &Parent{orders: orders, reports: reports, Inherited: []*os.File{ordersOut, reportsIn}}
	if err := json.NewEncoder(orders).Encode(order); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// EndWait ends the run, unless it has started its command.
func (p *Parent) EndWait() { _ = p.orders.Close() }

// HasStarted reports whether a run that has exited had started its command.
func (p *Parent) HasStarted() bool {
	report, _ := io.ReadAll(p.reports)
	return bytes.Contains(report, []byte(started))
}

// Close closes the files that are still open.
func (p *Parent) Close() {
	for _, f := range append([]*os.File{p.orders, p.reports}, p.Inherited...) {
		_ = f.Close()
	}
}

const started = "started\n"

// A Child is the run's end of the pipes.
type Child struct {
	Order
	// Wanted ends when cron is told to stop, or dies.
	Wanted context.Context

	reports *os.File
}

// Adopt takes over the pipes that this process has inherited, and reads its order.
func Adopt() (*Child, error) {
	orders, reports := inheritedPipe(ordersFD), inheritedPipe(reportsFD)
	c := &Child{reports: reports}
	if orders == nil || reports == nil || json.NewDecoder(orders).Decode(&c.Order) != nil {
		return nil, errors.New("--" + Flag + " is only for the runs that 'holdfast cron' starts")
	}
	wanted, cancel := context.WithCancel(context.Background())
	c.Wanted = wanted
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, orders)
	}()
	return c, nil
}

// ReportStart tells cron that the command has been started.
func (c *Child) ReportStart() { _, _ = io.WriteString(c.reports, started) }
