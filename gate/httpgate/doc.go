// Package httpgate guards HTTP APIs. A request that writes carries its fencing token
// in the Fencing-Token header, and is refused unless the gate is armed with that token.
//
// On the server, a [door.Door] stores the marks, the [Guard] middleware enforces
// them, and [Endpoint] lets holders arm the gate. On the client, pass a [Remote] to
// holdfast.Arm and send requests with [Remote.Do].
//
//	marks, err := door.SQLiteMarks(ctx, db)
//	d, err := door.New(ctx, door.Config{Lock: "invoices", Marks: marks, MaxRequest: 30 * time.Second})
//	mux.Handle("/invoices/", httpgate.Guard(d, httpgate.Options{})(invoices))
//	mux.Handle(httpgate.ArmPath, httpgate.Endpoint(d))
package httpgate
