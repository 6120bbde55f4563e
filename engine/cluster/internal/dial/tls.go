package dial

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

type tlsMismatch struct{ error }

func (e tlsMismatch) Unwrap() error { return e.error }

// IsTLSMismatch reports whether err is a failure to connect that repeats until one side's
// TLS settings or certificates change.
func IsTLSMismatch(err error) bool { return errors.As(err, new(tlsMismatch)) }

// classifyTLS marks the failures that explainTLS can explain.
func classifyTLS(ctx context.Context, addr string, dial Func, own *tls.Config, err error) error {
	if explained := explainTLS(ctx, addr, dial, own, err); explained != err {
		return tlsMismatch{explained}
	}
	return err
}

// explainTLS says what to do about a connection that failed because the two
// sides do not agree on TLS; it returns any other error unchanged.
func explainTLS(ctx context.Context, addr string, dial Func, own *tls.Config, err error) error {
	if own == nil {
		if ctx.Err() == nil && speaksTLS(ctx, addr, dial) {
			return fmt.Errorf("the server requires TLS: set the CA that signed its certificate (--ca FILE, or Options.TLS): %w", err)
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
		return fmt.Errorf("the server does not speak TLS: start it with --cert and --key, or omit --ca, --cert and --key (Options.TLS) on the client: %w", err)
	case errors.As(err, &unknown):
		return fmt.Errorf("the server's certificate is not signed by a CA that this client trusts: check the CA (--ca FILE, or Options.TLS) and the server address: %w", err)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("the server's certificate has expired, or is not valid yet: replace its --cert and --key files (no restart needed), and check this machine's clock: %w", err)
	case errors.As(err, &name):
		return fmt.Errorf("the server's certificate does not name %s: connect using a name that it lists, or reissue it with this subjectAltName: %w", addr, err)
	}
	if explained := explainAlert(err); explained != nil {
		return explained
	}
	if explained := explainAlert(readAlert(ctx, addr, dial, own)); explained != nil {
		return explained
	}
	return err
}

// readAlert connects again to learn why a server hung up. Its alert about a certificate
// comes after the handshake, and the layers above TLS do not pass it on.
func readAlert(ctx context.Context, addr string, dial Func, own *tls.Config) error {
	if ctx.Err() != nil {
		return nil // the client hung up
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	raw, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	_, err = tlsClient(raw, addr, own, "h2").Read(make([]byte, 1)) // an HTTP/2 server writes first
	return err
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
	{"tls: unknown certificate authority", "the server does not trust the CA that signed this client's certificate: use one signed by the server's --ca"},
	{"tls: expired certificate", "this client's certificate has expired: replace its --cert and --key files"},
	{"tls: bad certificate", "the server rejected this client's certificate: it must be signed by the server's CA and allow clientAuth; see the server log"},
	{"tls: protocol version not supported", "the server requires TLS 1.3"},
}

// explainAlert is nil for an error that is not about a certificate of ours.
func explainAlert(err error) error {
	if err == nil || !strings.Contains(err.Error(), "remote error: ") {
		return nil
	}
	for _, a := range alerts {
		if strings.Contains(err.Error(), a.text) {
			return fmt.Errorf("%s: %w", a.advice, err)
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
