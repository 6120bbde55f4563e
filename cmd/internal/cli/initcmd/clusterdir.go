package initcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/input"
	"holdfast/internal/base/input/yamlfile"
	"holdfast/internal/base/platform"
)

// A clusterDir is the output directory of "cluster init", opened to change it.
type clusterDir struct {
	root           string
	clients, peers *authority
	lock           *os.File
}

func openClusterDir(root string) (*clusterDir, error) {
	if root == "" {
		return nil, exit.Usagef("empty value for --dir: set a value or omit the flag")
	}
	d := &clusterDir{root: root}
	var err error
	if d.lock, err = os.Open(d.path(caDir)); errors.Is(err, fs.ErrNotExist) {
		return nil, exit.Usagef("%s does not exist: set --dir to the directory that 'holdfast cluster init' created", d.path(caDir))
	} else if err != nil {
		return nil, err
	}
	if err = platform.TryLock(d.lock); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		err = fmt.Errorf("cannot lock %s; is another command changing it? %w", d.path(caDir), err)
	} else if d.clients, err = loadAuthority(d.path(caDir), clientCA); err == nil {
		d.peers, err = loadAuthority(d.path(caDir), peerCA)
	}
	if err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	return d, nil
}

func (d *clusterDir) path(parts ...string) string {
	return filepath.Join(d.root, filepath.Join(parts...))
}

// has also reports a file that cannot be examined, so that reading it gives the cause.
func (d *clusterDir) has(name, file string) bool {
	if info, err := os.Stat(d.path(name)); err != nil || !info.IsDir() {
		return false
	}
	_, err := os.Stat(d.path(name, file))
	return !errors.Is(err, fs.ErrNotExist)
}

// holders returns the subdirectories that contain certificates.
func (d *clusterDir) holders() (names []string, err error) {
	entries, err := os.ReadDir(d.root)
	for _, e := range entries {
		if d.has(e.Name(), serverCert) || d.has(e.Name(), clientCert) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// A memberConfig is the config file of an existing member.
type memberConfig struct {
	member
	dir      string
	peerHost string
	settings []*yaml.Node // keys and values, alternating
}

// members reads the config files that are still in the directory.
func (d *clusterDir) members() (configs []memberConfig, err error) {
	names, err := d.holders()
	for _, name := range names {
		if !d.has(name, configFile) {
			continue
		}
		c, err := readMemberConfig(d.path(name))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d.path(name, configFile), err)
		}
		configs = append(configs, c)
	}
	return configs, err
}

func readMemberConfig(dir string) (c memberConfig, err error) {
	text, err := input.ReadText(filepath.Join(dir, configFile), 1<<20)
	if err != nil {
		return c, err
	}
	c.dir = dir
	if c.settings, err = yamlfile.Settings(text); err != nil {
		return c, err
	}
	c.name = cmp.Or(c.get("name"), filepath.Base(dir))
	if c.host, c.port, err = c.hostPort("advertise", "listen"); err != nil {
		return c, err
	}
	c.peerHost, c.peerPort, err = c.hostPort("peer-advertise", "peer-listen")
	return c, err
}

// get returns a setting, with commas between the items of a list, or "".
func (c *memberConfig) get(key string) string {
	for i := 0; i < len(c.settings); i += 2 {
		if input.Fold(c.settings[i].Value) != input.Fold(key) {
			continue
		}
		items := []string{c.settings[i+1].Value}
		for _, item := range c.settings[i+1].Content {
			items = append(items, item.Value)
		}
		return strings.TrimPrefix(strings.Join(items, ","), ",")
	}
	return ""
}

// hostPort returns the address under key, or under fallback if key is not set.
func (c *memberConfig) hostPort(key, fallback string) (host string, port int, err error) {
	text := cmp.Or(c.get(key), c.get(fallback))
	addr, _, err := input.Address(text)
	if err == nil {
		if host, addr, err = net.SplitHostPort(addr); err == nil {
			port, err = strconv.Atoi(addr)
		}
	}
	if err != nil {
		return "", 0, fmt.Errorf("%s is %s: want host:port", key, input.Quote(text))
	}
	return host, port, nil
}
