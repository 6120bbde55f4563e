// Package grpcgate guards gRPC services. A call that writes carries its fencing token
// in the fencing-token metadata, and is refused unless the gate is armed with that token.
//
// On the server, a [door.Door] stores the marks, the [Unary] and [Stream]
// interceptors enforce them, and [Register] lets holders arm the gate. On the client,
// pass a [Remote] to holdfast.Arm and make calls with the context from
// [Remote.Carry].
//
//	d, err := door.New(ctx, door.Config{Lock: "invoices", Marks: marks, MaxRequest: 30 * time.Second})
//	rule := func(method string) *door.Door { return d }
//	s := grpc.NewServer(grpc.ChainUnaryInterceptor(grpcgate.Unary(rule)), grpc.ChainStreamInterceptor(grpcgate.Stream(rule)))
//	grpcgate.Register(s, d)
package grpcgate
