package initcmd

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"

	"holdfast/cmd/internal/cli/output"
)

// Names in the output directory.
const (
	caDir       = "ca"
	clientDir   = "client"
	operatorDir = "operator"
	configFile  = "holdfast.yaml"

	serverCert, serverKey     = "server.pem", "server.key"
	peerCert, peerKey         = "peer.pem", "peer.key"
	clientCert, clientKey     = "cert.pem", "key.pem"
	browserFile, passwordFile = "browser.p12", "browser.password"
)

const (
	// namePrefix and the directory name form the common name of init's client certificates.
	namePrefix   = "holdfast-"
	operatorName = namePrefix + operatorDir
	defaultData  = "${CONFIG_DIR}/data"
)

// generate builds all files in memory.
func (p *plan) generate() (tree, error) {
	clients, clientErr := newAuthority(clientCA, clientCAName)
	peers, peerErr := newAuthority(peerCA, peerCAName)
	err := errors.Join(clientErr, peerErr)
	if err != nil {
		return nil, err
	}
	out, life := tree{caDir: {}}, lifetime{Duration: p.validFor}
	for _, ca := range []*authority{clients, peers} {
		out[caDir][ca.file+".pem"], out[caDir][ca.file+".key"] = ca.signer.CertPEM, ca.signer.KeyPEM
	}
	var servers []string
	for _, m := range p.members {
		if out[m.name], err = memberFiles(clients, peers, m, p.extraHosts, life); err != nil {
			return nil, err
		}
		out[m.name][configFile], servers = p.config(m), append(servers, m.address(m.port))
	}
	for _, name := range []string{clientDir, operatorDir} {
		template := x509.Certificate{Subject: pkix.Name{CommonName: namePrefix + name}}
		if out[name], _, err = clientFiles(clients, template, strings.Join(servers, ","), life); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// memberFiles returns a member's certificates and keys.
func memberFiles(clients, peers *authority, m member, extraHosts []string, life lifetime) (directory, error) {
	template := x509.Certificate{Subject: pkix.Name{CommonName: m.name}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	setHosts(&template, append([]string{m.host, "localhost", "127.0.0.1", "::1"}, extraHosts...))
	server, err := clients.issue(template, life)
	if err != nil {
		return nil, err
	}
	peer, err := peers.issue(x509.Certificate{Subject: template.Subject, DNSNames: []string{m.name}}, life)
	if err != nil {
		return nil, err
	}
	return directory{
		"ca.pem": clients.addTo(nil), serverCert: server.CertPEM, serverKey: server.KeyPEM,
		"peer-ca.pem": peers.addTo(nil), peerCert: peer.CertPEM, peerKey: peer.KeyPEM,
	}, nil
}

func setHosts(template *x509.Certificate, hosts []string) {
	template.DNSNames, template.IPAddresses = nil, nil
	slices.Sort(hosts)
	for _, host := range slices.Compact(hosts) {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
}

func hostsOf(cert *x509.Certificate) []string {
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

const configTemplate = `# Start this member with: holdfast serve --config holdfast.yaml
# ${CONFIG_DIR} is the directory that contains this file.
name: %q
data: %q

# Client port
listen: %q
advertise: %q
cert: ${CONFIG_DIR}/server.pem
key: ${CONFIG_DIR}/server.key
ca: ${CONFIG_DIR}/ca.pem
operator-cert-name: %q

# Peer port
peer-listen: %q
peer-advertise: %q
peer-cert: ${CONFIG_DIR}/peer.pem
peer-key: ${CONFIG_DIR}/peer.key
peer-ca: ${CONFIG_DIR}/peer-ca.pem
`

// baseConfig returns a config file up to the setting by which a member finds the others.
func baseConfig(m member, data, operators string) []byte {
	return fmt.Appendf(nil, configTemplate, m.name, data, m.listen(m.port), m.address(m.port), operators, m.listen(m.peerPort), m.address(m.peerPort))
}

// appendPort adds etcd-listen or metrics-listen to a config file.
func appendPort(text []byte, key, listen string, m member, port int) []byte {
	text = fmt.Appendf(text, "\n%s: %q\n", key, listen)
	if key == "etcd-listen" && listen == m.listen(port) {
		text = fmt.Appendf(text, "etcd-advertise: %q\n", m.address(port))
	}
	return text
}

func (p *plan) config(m member) []byte {
	data := p.dataDir
	if data == "" {
		data = defaultData
	} else if slices.ContainsFunc(p.members, func(o member) bool { return o != m && (o.host == m.host || m.isLocal()) }) {
		data = path.Join(data, m.name)
	}
	text := append(baseConfig(m, data, operatorName), "initial-cluster:\n"...)
	for _, o := range p.members {
		text = fmt.Appendf(text, "  - %s=%s\n", o.name, o.address(o.peerPort))
	}
	return append(text, p.optionalPorts[m]...)
}

// envTemplate finds its own directory, so that it can be copied. bash and zsh name the file
// that they are reading. dash and BusyBox only have it open, at a descriptor from 10 up.
const envTemplate = `# Source this file in a shell. It uses the files beside it, wherever they are copied.
export HOLDFAST_SERVER=%s
holdfast_credentials=
if [ -n "${BASH_VERSION-}${ZSH_VERSION-}" ]; then
	holdfast_credentials=$(CDPATH='' cd -- "$(dirname -- "${BASH_SOURCE:-$0}")" >/dev/null && pwd)
elif read -r holdfast_pid holdfast_file </proc/self/stat; then
	for holdfast_file in /proc/"$holdfast_pid"/fd/??; do
		holdfast_file=$(readlink "$holdfast_file") || continue
		[ ! -f "${holdfast_file%%/*}/cert.pem" ] || holdfast_credentials=${holdfast_file%%/*}
	done
fi
: "${holdfast_credentials:?cannot find the directory of this file; source it from bash}"
export HOLDFAST_CA="$holdfast_credentials/ca.pem"
export HOLDFAST_CERT="$holdfast_credentials/cert.pem"
export HOLDFAST_KEY="$holdfast_credentials/key.pem"
`

func envFile(servers string) []byte { return fmt.Appendf(nil, envTemplate, output.ShellQuote(servers)) }
