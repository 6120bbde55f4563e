package fakeserver

import (
	"crypto/tls"
	"testing"

	"holdfast/internal/testkit/virtual"
)

// StartTLS is like [Start], with a certificate and its key in PEM.
func StartTLS(t *testing.T, cert, key []byte) *Server {
	t.Helper()
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}}
	return Serve(t, tls.NewListener(virtual.Listen(t, virtual.AnyPort), config))
}
