//go:build integration && linux

package frameworktest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"

	"holdfast"
	"holdfast/fence"
	"holdfast/gate/grpcgate"
	"holdfast/gate/httpgate"
)

const holderVariable = "HOLDFAST_TEST_OLD_HOLDER"

// A write is a holder's request for a new invoice.
type write struct {
	Protocol string // http, unary or stream
	Addr     string
	Path     string
	Account  string
	Token    fence.Token
}

// runOldHolder is the process that sends the old holder's write. A line of input stands
// for its timeout, which on a busy machine could otherwise come before the statement.
func runOldHolder() {
	var w write
	if err := json.Unmarshal([]byte(os.Getenv(holderVariable)), &w); err != nil {
		log.Fatal(err)
	}
	ctx, timeOut := context.WithCancel(context.Background())
	go func() { fmt.Println("ended:", w.send(ctx)) }()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		timeOut()
	}
	timeOut()
}

func (w write) dial() (*grpc.ClientConn, error) {
	return grpc.NewClient(w.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
}

func (w write) gate(t testing.TB) holdfast.Gate {
	if w.Protocol == "http" {
		return must(httpGate(w.Addr))(t)
	}
	conn := must(w.dial())(t)
	t.Cleanup(func() { conn.Close() })
	return must(grpcgate.NewRemote(grpcgate.RemoteConfig{Conn: conn, Lock: lock}))(t)
}

func (w write) send(ctx context.Context) error {
	if w.Protocol == "http" {
		return post(ctx, w.Addr, w.Path+"?account="+w.Account, w.Token)
	}
	conn, err := w.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx = metadata.AppendToOutgoingContext(ctx, "fencing-token", w.Token.String())
	client, payload := pb.NewTestServiceClient(conn), &pb.Payload{Body: []byte(w.Account)}
	if w.Protocol == "unary" {
		_, err := client.UnaryCall(ctx, &pb.SimpleRequest{Payload: payload})
		return err
	}
	stream, err := client.StreamingInputCall(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.StreamingInputCallRequest{Payload: payload}) // CloseAndRecv reports any error
	_, err = stream.CloseAndRecv()
	return err
}

func httpGate(addr string) (*httpgate.Remote, error) {
	return httpgate.NewRemote(httpgate.RemoteConfig{URL: "http://" + addr, Lock: lock})
}

func post(ctx context.Context, addr, target string, token fence.Token) error {
	gate, gateErr := httpGate(addr)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+target, nil)
	if err := errors.Join(gateErr, err); err != nil {
		return err
	}
	req.Close = true // uvicorn hangs up unannounced after an exception, which would fail the next request
	resp, err := gate.Do(token, req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		return errors.New(resp.Status)
	}
	return nil
}
