package cluster_test

import (
	"context"
	"fmt"
	"io"
	"log"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/gate/filegate"
)

func Example_fencedFile() {
	if err := writeInvoice(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func writeInvoice(ctx context.Context) error {
	client, err := cluster.Dial(ctx, "127.0.0.1:7433", nil)
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	gate, err := filegate.New(ctx, filegate.Config{Path: "invoice.txt", Lock: "invoices"})
	if err != nil {
		return err
	}
	return client.Locker().Run(ctx, "invoices", func(ctx context.Context, g *holdfast.Grant) error {
		fmt.Println("holding token", g.Token().Number)
		return gate.Replace(ctx, g.Token(), func(_ context.Context, w io.Writer) error {
			_, err := fmt.Fprintln(w, "invoice 4711: 250 EUR")
			return err
		})
	}, holdfast.Arm(gate))
}
