package clustercmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

// How long before its expiry a member's and a client's certificate is reported.
const expiryWarning, clientExpiryWarning = 30 * 24 * time.Hour, 7 * 24 * time.Hour

// surveySkew is how much the members' reports of one certificate's remaining time may differ.
const surveySkew = time.Minute

// ClientCertificateJSON is, of an identity's certificates from one issuer, the one that
// expires first.
type ClientCertificateJSON struct {
	Identity   string `json:"identity"`
	Issuer     string `json:"issuer"`
	Host       string `json:"host"`
	ValidForMs int64  `json:"valid_for_ms"`
	Connected  bool   `json:"connected"`
}

// clientCertificates merges the members' lists.
func (s *survey) clientCertificates() (all []cluster.ClientCertificate) {
	for _, m := range s.members {
		if m.own != nil {
			all = append(all, m.own.ClientCertificates...)
		}
	}
	return firstToExpire(all)
}

// firstToExpire returns one certificate for each issuer and identity. Among those that expire
// together, it prefers one with an open connection.
func firstToExpire(all []cluster.ClientCertificate) (first []cluster.ClientCertificate) {
	slices.SortFunc(all, func(a, b cluster.ClientCertificate) int {
		return cmp.Or(cmp.Compare(a.Issuer, b.Issuer), cmp.Compare(a.Identity, b.Identity), cmp.Compare(a.ValidFor, b.ValidFor))
	})
	for _, c := range all {
		last := len(first) - 1
		if last < 0 || first[last].Issuer != c.Issuer || first[last].Identity != c.Identity {
			first = append(first, c)
		} else if c.Connected && !first[last].Connected && c.ValidFor-first[last].ValidFor < surveySkew {
			first[last] = c
		}
	}
	return first
}

func (s *survey) printClients(w io.Writer) error {
	var rows [][]string
	for _, c := range s.clientCertificates() {
		connection := "-"
		if c.Connected {
			connection = "open"
		}
		rows = append(rows, []string{c.Identity, c.Issuer, c.Host, expiryText(c.ValidFor), connection})
	}
	if len(rows) == 0 {
		_, err := fmt.Fprintln(w, "\nno member reports a client certificate")
		return err
	}
	fmt.Fprintln(w)
	return output.Table(w, []string{"CLIENT", "ISSUER", "HOST", "CERTIFICATE", "CONNECTION"}, rows)
}

func expiryText(left time.Duration) string {
	if left == 0 {
		return "has expired"
	}
	return "expires in " + output.Duration(left)
}

// CertificateJSON is the earliest expiry in one TLS file of a member.
type CertificateJSON struct {
	Member     string `json:"member"`
	Use        string `json:"use"`
	File       string `json:"file"`
	ValidForMs int64  `json:"valid_for_ms"`
}

func (s *survey) certificates() (out []CertificateJSON) {
	for _, m := range s.members {
		if m.own == nil {
			continue
		}
		for _, c := range m.own.Certificates {
			out = append(out, CertificateJSON{render.MemberName(m.Member), c.Use, c.File, output.Millis(c.ValidFor)})
		}
	}
	return out
}

func (s *survey) warnOfExpiry(w io.Writer) {
	for _, c := range s.clientCertificates() {
		if c.ValidFor < min(clientExpiryWarning, c.Lifetime/5) {
			fmt.Fprintln(w, output.Printable(fmt.Sprintf("holdfast: warning: the certificate of the client %s at %s %s", c.Identity, c.Host, expiryText(c.ValidFor))))
		}
	}
	for _, c := range s.certificates() {
		left := time.Duration(c.ValidForMs) * time.Millisecond
		if left >= expiryWarning {
			continue
		}
		what := "certificate"
		if c.File == "ca" {
			what = "CA"
		}
		fmt.Fprintln(w, output.Printable(fmt.Sprintf("holdfast: warning: the %s %s of %s %s", c.Use, what, c.Member, expiryText(left))))
	}
}
