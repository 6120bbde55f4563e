// Command soak gives each client a year's work on the PostgreSQL engine: bursts of locks and keys
// for orders, beside one lock that it holds throughout. It ages the rows instead of waiting.
//
// It fails if that lock is lost, if rows pile up, or if the last tenth of the orders costs more
// than 1.2 times the second in the database's CPU time or the client's memory. Run it in the
// repository's root, on Linux.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

const maxGrowth = 1.2

func main() {
	log.SetFlags(0)
	serveIfWorker()
	orders := flag.Int("orders", 100_000, "the number of orders of each run")
	burst := flag.Int("burst", 500, "the number of orders that start together")
	clients := flag.String("clients", "go,python,node", "the clients to run")
	routes := flag.String("routes", "direct,pgbouncer", "how they reach the database, always with verified TLS")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var failures error
	for client := range strings.SplitSeq(*clients, ",") {
		for route := range strings.SplitSeq(*routes, ",") {
			s := soak{client: client, route: route, orders: *orders, burst: *burst}
			tenths, err := s.run(ctx)
			if err == nil {
				err = report(s, tenths)
			}
			if err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s, %s: %w", client, route, err))
			}
		}
	}
	stop()
	if failures != nil {
		log.Fatal(failures)
	}
}

// report prints the costs, and fails if they have grown.
func report(s soak, tenths []cost) error {
	var cpu, memory string
	for _, c := range tenths {
		cpu += fmt.Sprintf(" %6.2f", c.cpuMillis)
		memory += fmt.Sprintf(" %6.1f", c.megabytes)
	}
	second, last := tenths[1], tenths[len(tenths)-1]
	cpuGrowth, memoryGrowth := last.cpuMillis/second.cpuMillis, last.megabytes/second.megabytes
	fmt.Printf("%s, %s: kept its lock through %d orders. By tenths:\n", s.client, s.route, s.orders)
	fmt.Printf("  database CPU, ms an order %s   last/second %.2f\n", cpu, cpuGrowth)
	fmt.Printf("  client memory, MB         %s   last/second %.2f\n", memory, memoryGrowth)
	if max(cpuGrowth, memoryGrowth) > maxGrowth {
		return fmt.Errorf("the last tenth costs more than %v times the second", maxGrowth)
	}
	return nil
}
