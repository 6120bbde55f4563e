package initcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/internal/base/input"
	"holdfast/internal/base/lazyregexp"
)

type memberOptions struct{ dataDir, san, join string }

// issueMember creates the subdirectory of a member that joins a running cluster.
func (r *request) issueMember(o memberOptions) (string, error) {
	others, err := r.members()
	if err != nil {
		return "", err
	}
	m, ports, err := placeMember(input.Clean(r.args[0]), others)
	if err != nil {
		return "", exit.Usagef("member %s: %w", input.Quote(r.args[0]), err)
	}
	join, err := joinAddresses(o.join, others)
	if err != nil {
		return "", err
	}
	hosts, err := parseHosts(o.san)
	if err != nil {
		return "", err
	}
	data, err := parseDataDir(o.dataDir)
	if err != nil {
		return "", err
	}
	inherited := inheritance{data: defaultData, files: directory{}}
	if len(others) > 0 {
		if inherited, err = r.inherit(m, others, ports); err != nil {
			return "", err
		}
	}
	files, err := memberFiles(r.clients, r.peers, m, append(hosts, inherited.hosts...), r.life)
	if err != nil {
		return "", err
	}
	maps.Copy(files, inherited.files)
	config := baseConfig(m, cmp.Or(data, inherited.data), cmp.Or(inherited.operators, operatorName))
	files[configFile] = fmt.Appendf(config, "join:\n  - %s\n%s", strings.Join(join, "\n  - "), inherited.settings)
	last := `
4. If the cluster has grown, replace initial-cluster by join in its first members'
   config files. Otherwise they could start a second service on empty disks.`
	if len(others) == 1 {
		last = fmt.Sprintf(`
4. If the config file of %s has no join, give it "join: %s" in place of
   initial-cluster. Otherwise it could start a second service on an empty disk.`, others[0].name, m.address(m.peerPort))
	}
	return fmt.Sprintf(`Created %s.

1. Copy it to %s, and start the member:
     holdfast serve --config %s
2. As an operator, add it to the cluster:
     holdfast cluster add %s --peer %s
3. Add %s to the clients' lists of servers.%s`,
		r.quoted(m.name), m.host, r.quoted(m.name, configFile), m.name, m.address(m.peerPort), m.address(m.port), last), r.create(m.name, files)
}

// placeMember parses a new member, and gives it ports that the others do not use.
func placeMember(text string, others []memberConfig) (m member, ports portSet, err error) {
	if !strings.Contains(text, "=") {
		return m, nil, errors.New("want NAME=HOST[:PORT[:PEERPORT]]")
	}
	if m, err = parseMember(text, ""); err != nil {
		return m, nil, err
	}
	ports = portSet{}
	for _, o := range others {
		if o.name == m.name {
			return m, nil, fmt.Errorf("%s already exists: choose another name, or delete it if that member was removed", o.dir)
		}
		if o.isLocal() != m.isLocal() {
			return m, nil, errMixedLoopback
		}
		ports.take(o.member, o.port, o.peerPort)
		for _, key := range []string{"etcd-listen", "metrics-listen"} {
			if _, port, err := o.hostPort(key, key); err == nil {
				ports.take(o.member, port)
			}
		}
	}
	if m.port == 0 {
		m.port, m.peerPort = ports.takePair(m)
	} else if m.port == m.peerPort || !ports.take(m, m.port, m.peerPort) {
		return m, nil, errors.New("a port is already in use: choose others, or delete the subdirectory of the removed member that had it")
	}
	return m, ports, nil
}

// joinAddresses returns the items of the join setting, as YAML.
func joinAddresses(flag string, others []memberConfig) (items []string, err error) {
	for _, addr := range input.List(flag) {
		if err := flags.CheckAddress(addr, false); err != nil {
			return nil, exit.Usagef("--join %s: %w", input.Quote(addr), err)
		}
		items = append(items, strconv.Quote(addr))
	}
	if flag == "" {
		for _, o := range others {
			items = append(items, strconv.Quote(net.JoinHostPort(o.peerHost, strconv.Itoa(o.peerPort))))
		}
	}
	if len(items) == 0 {
		return nil, exit.Usagef("the directory contains no member's config file: pass the cluster's peer addresses as --join")
	}
	return items, nil
}

// An inheritance is what a new member takes over from an existing one.
type inheritance struct {
	data, operators string
	settings        []byte    // further lines of the config file
	hosts           []string  // further names of the server certificate
	files           directory // CA files, and the files that the settings name
}

// ownSettings are written for each member rather than copied.
var ownSettings = []string{
	"name", "data", "listen", "advertise", "cert", "key", "ca", "operator-cert-name", "etcd-listen", "etcd-advertise", "metrics-listen",
	"peer-listen", "peer-advertise", "peer-cert", "peer-key", "peer-ca", "initial-cluster", "join",
}

var fileInConfigDir = lazyregexp.New(`\$\{?CONFIG_DIR\}?/(\w[\w.-]*)`)

func (r *request) inherit(m member, others []memberConfig, ports portSet) (in inheritance, err error) {
	from := &others[0]
	in = inheritance{data: inheritDataDir(m, others), operators: from.get("operator-cert-name"), files: directory{}}
	if in.settings, err = from.inheritPorts(m, ports); err != nil {
		return in, fmt.Errorf("%s: %w", filepath.Join(from.dir, configFile), err)
	}
	shared := &yaml.Node{Kind: yaml.MappingNode}
	for pair := range slices.Chunk(from.settings, 2) {
		if !slices.ContainsFunc(ownSettings, func(key string) bool { return input.Fold(key) == input.Fold(pair[0].Value) }) {
			shared.Content = append(shared.Content, pair...)
		}
	}
	if len(shared.Content) > 0 {
		text, err := yaml.Marshal(shared)
		if err != nil {
			return in, err
		}
		in.settings = fmt.Appendf(in.settings, "\n# As on %s\n%s", from.name, text)
	}
	for _, match := range fileInConfigDir().FindAllSubmatch(in.settings, -1) {
		name := string(match[1])
		if in.files[name], err = input.ReadFile(filepath.Join(from.dir, name), input.MaxPEMBytes); err != nil {
			return in, fmt.Errorf("copy a file that the config file of %s names: %w", from.name, err)
		}
	}
	for _, ca := range []*authority{r.clients, r.peers} {
		certs, err := readCertificates(filepath.Join(from.dir, ca.file+".pem"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return in, err
		}
		in.files[ca.file+".pem"] = ca.addTo(certs)
	}
	certs, err := readCertificates(filepath.Join(from.dir, serverCert))
	if err != nil {
		return in, err
	}
	in.hosts = slices.DeleteFunc(hostsOf(certs[0]), func(host string) bool { return host == from.host })
	return in, nil
}

// inheritDataDir returns the first member's data path, changed so that no two members share it.
func inheritDataDir(m member, others []memberConfig) string {
	switch data := cmp.Or(others[0].get("data"), defaultData); {
	case strings.Contains(data, "CONFIG_DIR"):
		return data
	case path.Base(data) == others[0].name:
		return path.Join(path.Dir(data), m.name)
	case slices.ContainsFunc(others, func(o memberConfig) bool { return o.host == m.host || m.isLocal() }):
		return path.Clean(data) + "-" + m.name
	default:
		return data
	}
}

// inheritPorts returns the settings that give m the optional ports that c has.
func (c *memberConfig) inheritPorts(m member, ports portSet) (text []byte, err error) {
	for _, key := range []string{"etcd-listen", "metrics-listen"} {
		if c.get(key) == "" {
			continue
		}
		host, port, err := c.hostPort(key, key)
		if err != nil {
			return nil, err
		}
		port = ports.takeFrom(m, port)
		listen := m.listen(port)
		if !m.isLocal() && (member{host: host}).isLocal() { // keep a private port private
			listen = member{host: host}.address(port)
		}
		text = appendPort(text, key, listen, m, port)
	}
	return text, nil
}
