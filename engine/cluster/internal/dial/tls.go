package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"holdfast/internal/driver"
)

// mismatch returns err after an explanation that says what to do about it.
func mismatch(err error, format string, args ...any) error {
	advice := fmt.Sprintf(format, args...)
	return &driver.Obstacle{Reason: driver.TLSMismatch, Detail: advice, Err: fmt.Errorf("%s: %w", advice, err)}
}

// IsTLSMismatch reports whether err is a failure to connect that repeats until one side's
// TLS settings or certificates change.
func IsTLSMismatch(err error) bool { return errors.Is(err, driver.TLSMismatch) }

// explainTLS says what to do about a connection that failed because the two
// sides do not agree on TLS; it returns any other error unchanged.
func explainTLS(ctx context.Context, addr string, dial Func, own *tls.Config, err error) error {
	if own == nil {
		if ctx.Err() == nil && speaksTLS(ctx, addr, dial) {
			return mismatch(err, "the server requires TLS: set the CA that signed its certificate (--ca FILE, or Options.TLS)")
		}
		return err
	}
	var (
		record  tls.RecordHeaderError
		unknown x509.UnknownAuthorityError
		invalid x509.CertificateInvalidError
		name    x509.HostnameError
	)
	switch {
	case errors.As(err, &record):
		return mismatch(err, "the server does not speak TLS: start it with --cert and --key, or omit --ca, --cert and --key (Options.TLS) on the client")
	case errors.As(err, new(*tls.CertificateVerificationError)) && looksLikePeerPort(ctx, addr, dial):
		return mismatch(err, "the address appears to be a member's peer port, whose certificate is not for clients: use its client port (7433 by default)")
	case errors.As(err, &unknown):
		return mismatch(err, "the server's certificate is not signed by a CA that this client trusts: check the CA (--ca FILE, or Options.TLS) and the server address%s",
			intermediateAdvice(unknown.Cert, "the server's"))
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && time.Now().Before(invalid.Cert.NotBefore):
		return mismatch(err, "the server's certificate is not valid yet: wait until %s, or correct this machine's clock", timestamp(invalid.Cert.NotBefore))
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return mismatch(err, "the server's certificate has expired: replace its --cert and --key files (no restart needed), and check this machine's clock")
	case errors.As(err, &name):
		return mismatch(err, "the server's certificate does not name %s: connect using a name that it lists, or reissue it with this subjectAltName", addr)
	}
	chain, alert := readAlert(ctx, addr, dial, own)
	return cmp.Or(explainAlert(err, chain), explainAlert(alert, chain), err)
}

// readAlert connects again to learn why a server hung up. Its alert about a certificate
// comes after the handshake, and the layers above TLS do not pass it on. It also returns the
// client's own chain, if that is known.
func readAlert(ctx context.Context, addr string, dial Func, own *tls.Config) (chain []*x509.Certificate, alert error) {
	if ctx.Err() != nil {
		return nil, nil // the client hung up
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	raw, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, nil
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	config := own.Clone()
	if own.GetClientCertificate != nil {
		config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert, err := own.GetClientCertificate(request)
			chain = parseChain(cert)
			return cert, err
		}
	} else if len(own.Certificates) == 1 {
		chain = parseChain(&own.Certificates[0])
	}
	_, alert = tlsClient(raw, addr, config, "h2").Read(make([]byte, 1)) // an HTTP/2 server writes first
	return chain, alert
}

// tlsClient wraps a connection to addr in TLS, offering one application protocol.
func tlsClient(raw net.Conn, addr string, config *tls.Config, protocol string) *tls.Conn {
	config = config.Clone()
	config.NextProtos = []string{protocol}
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(addr)
	}
	return tls.Client(raw, config)
}

// recordCertificate returns a variable that a handshake sets to the certificate from the
// GetClientCertificate of config, if there is one. config may be nil.
func recordCertificate(config *tls.Config) *string {
	chosen := new(string)
	if config == nil || config.GetClientCertificate == nil {
		return chosen
	}
	choose := config.GetClientCertificate
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		cert, err := choose(request)
		if cert != nil && len(cert.Certificate) > 0 {
			*chosen = string(cert.Certificate[0])
		}
		return cert, err
	}
	return chosen
}

// alerts are a server's TLS alerts about the client. Their type is not exported, so
// they are matched by text.
var alerts = []struct{ text, advice string }{
	{"tls: certificate required", "the server requires a client certificate (--cert FILE --key FILE, or Options.TLS)"},
	{"tls: bad certificate", "the server rejected this client's certificate: it must be signed by the server's CA and allow clientAuth; see the server log"},
	{"tls: protocol version not supported", "the server requires TLS 1.3"},
}

// explainAlert is nil for an error that is not about a certificate of ours.
func explainAlert(err error, chain []*x509.Certificate) error {
	if err == nil || !strings.Contains(err.Error(), "remote error: ") {
		return nil
	}
	switch {
	case strings.Contains(err.Error(), "tls: unknown certificate authority"):
		return mismatch(err, "%s", explainUntrusted(chain))
	case strings.Contains(err.Error(), "tls: expired certificate"):
		return mismatch(err, "%s", explainValidity(chain, time.Now()))
	}
	for _, a := range alerts {
		if strings.Contains(err.Error(), a.text) {
			return mismatch(err, "%s", a.advice)
		}
	}
	return nil
}

// speaksTLS asks a server that hung up on a client without TLS. Nothing is
// sent but the handshake, so it does not matter who the server is.
func speaksTLS(ctx context.Context, addr string, dial Func) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	raw, err := dial(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer raw.Close()
	host, _, _ := net.SplitHostPort(addr)
	err = tls.Client(raw, &tls.Config{ServerName: host, InsecureSkipVerify: true}).HandshakeContext(ctx)
	return err == nil || strings.Contains(err.Error(), "remote error: tls:")
}

// looksLikePeerPort reports whether the server demands a certificate but does not offer HTTP/2,
// as a member's peer port does. Nothing is sent but a handshake without credentials.
func looksLikePeerPort(ctx context.Context, addr string, dial Func) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	raw, err := dial(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer raw.Close()
	asked := false
	config := &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		asked = true
		return &tls.Certificate{}, nil
	}}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if state.NegotiatedProtocol != "" {
			// Going on would make a client port log that this client has no certificate.
			_ = raw.Close()
			return net.ErrClosed
		}
		return nil
	}
	return tlsClient(raw, addr, config, "h2").HandshakeContext(ctx) == nil && asked
}
