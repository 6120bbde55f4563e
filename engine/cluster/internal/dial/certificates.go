package dial

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"
)

// parseChain returns the certificates of cert, starting with the leaf, or nil if it has no valid ones.
func parseChain(cert *tls.Certificate) []*x509.Certificate {
	if cert == nil {
		return nil
	}
	chain, _ := x509.ParseCertificates(bytes.Join(cert.Certificate, nil))
	return chain
}

// intermediateAdvice ends the advice for a chain that ends with last and leads to no trusted
// CA. A certificate does not say whether its issuer is a root, so only the reader can tell a
// missing intermediate from a wrong CA.
func intermediateAdvice(last *x509.Certificate, whose string) string {
	if last == nil || bytes.Equal(last.RawIssuer, last.RawSubject) {
		return ""
	}
	return fmt.Sprintf("; if %.200q is an intermediate, append it to %s --cert file", last.Issuer.String(), whose)
}

// explainUntrusted explains a server's alert that it knows no CA for the client's chain.
func explainUntrusted(chain []*x509.Certificate) string {
	advice := ""
	if len(chain) > 0 {
		advice = intermediateAdvice(chain[len(chain)-1], "this client's")
	}
	return "the server does not trust the CA that signed this client's certificate: use one signed by the server's --ca" + advice
}

// explainValidity explains a server's alert that the client's chain has expired. TLS has the
// same alert for one that is not valid yet.
func explainValidity(chain []*x509.Certificate, now time.Time) string {
	if len(chain) == 0 {
		return "this client's certificate has expired, or is not valid yet: check its dates, and the server's clock"
	}
	for _, c := range chain {
		switch {
		case now.After(c.NotAfter):
			return "this client's certificate has expired: replace its --cert and --key files"
		case now.Before(c.NotBefore):
			return fmt.Sprintf("this client's certificate is not valid yet: wait until %s, and check the clock of the machine that issued it", timestamp(c.NotBefore))
		}
	}
	return fmt.Sprintf("the server refuses the dates of this client's certificate, which is valid from %s to %s: check the clocks of both machines, and the dates of the CA",
		timestamp(chain[0].NotBefore), timestamp(chain[0].NotAfter))
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
