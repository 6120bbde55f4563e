package main

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"holdfast/internal/pki"
)

// An authority signs the certificates of a run: of the servers' ports for
// clients and for each other, and of the clients.
type authority struct {
	dir string
	ca  *pki.Pair
}

// newAuthority makes one, with its own certificate in dir/ca.pem.
func newAuthority(dir string) (*authority, error) {
	ca, err := pki.NewCA("chaos")
	if err != nil {
		return nil, err
	}
	a := &authority{dir: dir, ca: ca}
	return a, put(a.path("ca.pem"), ca.CertPEM)
}

func (a *authority) path(name string) string { return filepath.Join(a.dir, name) }

// issue puts a certificate for a name and an address, and its key, into the
// place of the old ones. They are good for so long.
func (a *authority) issue(file, name, ip string, life time.Duration) error {
	pair, err := a.ca.Issue(x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(life),
		DNSNames: []string{name}, IPAddresses: []net.IP{net.ParseIP(ip)},
	})
	if err != nil {
		return err
	}
	return errors.Join(put(a.path(file+".pem"), pair.CertPEM), put(a.path(file+".key"), pair.KeyPEM))
}

// put writes a file in one step.
func put(path string, content []byte) error {
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
