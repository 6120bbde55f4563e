package s3gate_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"time"

	"holdfast/fence"
	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/miniostore"

	"github.com/minio/minio-go/v7"
)

// exampleStore is a bucket of a test server.
func exampleStore() (store s3gate.Store, closing func()) {
	server := httptest.NewServer(fake())
	client, err := minio.New(server.Listener.Addr().String(), &minio.Options{Region: region})
	if err != nil {
		panic(err)
	}
	return miniostore.New(client, bucket), server.Close
}

// Two holders of one lock: the newer one arms the gate, and the older one's late
// write is refused. (Real tokens come from a grant.)
func Example() {
	ctx := context.Background()
	store, closing := exampleStore()
	defer closing()
	gate, err := s3gate.New(ctx, s3gate.Config{Store: store, Key: "summary.txt", Lock: "invoices", Bound: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	write := func(t fence.Token, text string) error {
		return gate.Do(ctx, t, func(_ context.Context, u *s3gate.Update) error {
			_, err := fmt.Fprint(u, text)
			return err
		})
	}
	fmt.Println("33 arms:", gate.Arm(ctx, token(33)))
	fmt.Println("33 writes:", write(token(33), "100 EUR"))
	fmt.Println("34 arms:", gate.Arm(ctx, token(34)))
	var stale *fence.StaleError
	if errors.As(write(token(33), "200 EUR"), &stale) {
		fmt.Println("33 writes late: offered", stale.Offered.Number, "seen", stale.Seen.Number)
	}
	text, err := s3gate.Read(ctx, store, "summary.txt")
	fmt.Println(string(text), err)
	// Output:
	// 33 arms: <nil>
	// 33 writes: <nil>
	// 34 arms: <nil>
	// 33 writes late: offered 33 seen 34
	// 100 EUR <nil>
}

// Objects of a prefix change atomically, and only with a current token.
func ExamplePrefix() {
	ctx := context.Background()
	store, closing := exampleStore()
	defer closing()
	reports, err := s3gate.NewPrefix(ctx, s3gate.Config{Store: store, Key: "reports", Lock: "invoices", Bound: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	if err := reports.Arm(ctx, token(33)); err != nil {
		panic(err)
	}
	err = reports.Do(ctx, token(33), func(ctx context.Context, b *s3gate.Batch) error {
		return errors.Join(b.Put(ctx, "2026/march.csv", []byte("7,120")), b.Put(ctx, "2026/total", []byte("120")))
	})
	fmt.Println("33 writes:", err)
	contents, err := s3gate.ReadPrefix(ctx, store, "reports")
	if err != nil {
		panic(err)
	}
	for _, o := range contents.List() {
		body, err := contents.Get(ctx, o.Name)
		fmt.Println(o.Name, string(body), err)
	}
	// Output:
	// 33 writes: <nil>
	// 2026/march.csv 7,120 <nil>
	// 2026/total 120 <nil>
}
