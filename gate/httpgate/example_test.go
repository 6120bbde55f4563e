package httpgate_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
)

// A server guards writes to its invoices; the client of an older holder is
// refused once the next has armed the gate.
func Example() {
	ctx, quiet := context.Background(), slog.New(slog.DiscardHandler)
	d, err := door.New(ctx, door.Config{Lock: "invoices", Name: "shop", Marks: door.MemoryMarks(), MaxRequest: 30 * time.Second, Logger: quiet})
	if err != nil {
		panic(err)
	}
	invoices := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "paid") })
	mux := http.NewServeMux()
	mux.Handle("/invoices/", httpgate.Guard(d, httpgate.Options{})(invoices))
	mux.Handle(httpgate.ArmPath, httpgate.Endpoint(d))
	server := httptest.NewServer(mux)
	defer server.Close()

	gate, err := httpgate.NewRemote(httpgate.RemoteConfig{URL: server.URL, Lock: "invoices", Logger: quiet})
	if err != nil {
		panic(err)
	}
	older := fence.Token{Domain: fence.Domain{1}, Incarnation: 1, Lock: "invoices", Mode: fence.Exclusive, Number: 33}
	newer := older
	newer.Number = 34
	pay := func(t fence.Token) {
		req, err := http.NewRequest(http.MethodPost, server.URL+"/invoices/7", strings.NewReader("paid=true"))
		if err != nil {
			panic(err)
		}
		resp, err := gate.Do(t, req)
		if err != nil {
			fmt.Println(err)
			return
		}
		defer resp.Body.Close()
		fmt.Println(resp.Status)
	}
	fmt.Println(gate.Arm(ctx, older)) // Acquire does this, with holdfast.Arm(gate)
	pay(older)
	fmt.Println(gate.Arm(ctx, newer))
	pay(older)
	pay(newer)
	// Output:
	// <nil>
	// 200 OK
	// <nil>
	// gate shop: stale token: offered 33, already seen 34 (lock "invoices"): the grant was lost; stop, and acquire the lock again
	// 200 OK
}
