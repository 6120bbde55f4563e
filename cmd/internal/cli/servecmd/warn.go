package servecmd

import (
	"bytes"
	"crypto/x509"
	"log/slog"
	"os"
	"slices"
	"strings"

	"holdfast/internal/input"
)

// warnOfMistakes logs settings that work, but are probably not what was meant.
func (s *serveSettings) warnOfMistakes(log *slog.Logger) {
	if input.Clean(s.data) != s.data || strings.HasPrefix(s.data, "~") || strings.Contains(s.data, "$") {
		log.Warn("the data path exists exactly as written, so it was not trimmed or expanded", "data", s.data)
	}
	peerCAs := readCertificates(s.cluster.tls.CA)
	for _, clientCA := range readCertificates(s.tls.CA) {
		if slices.ContainsFunc(peerCAs, func(peerCA *x509.Certificate) bool {
			return bytes.Equal(peerCA.RawSubjectPublicKeyInfo, clientCA.RawSubjectPublicKeyInfo) || clientCA.CheckSignatureFrom(peerCA) == nil
		}) {
			log.Warn("--ca and --peer-ca share a certificate authority, so the peer port trusts client certificates; use a separate authority for members, as 'holdfast cluster init' does",
				"authority", clientCA.Subject.String())
			return
		}
	}
}

func isClientCertificate(path string) bool {
	certs := readCertificates(path)
	return len(certs) > 0 && slices.Equal(certs[0].ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth})
}

// readCertificates leaves errors to the server, and pipes, which can be read only once.
func readCertificates(path string) []*x509.Certificate {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	data, _ := input.ReadFile(path, input.MaxPEMBytes)
	certs, _ := input.Certificates(data)
	return certs
}
