package initcmd

import "fmt"

const defaultPort = 7433

// A portSet holds the addresses that members listen on.
type portSet map[string]bool

func (portSet) key(m member, port int) string {
	if m.host == "localhost" {
		m.host = "127.0.0.1"
	}
	return m.address(port)
}

// take marks ports on m's host as used, and reports whether all of them were free.
func (s portSet) take(m member, ports ...int) (free bool) {
	free = true
	for _, port := range ports {
		free = free && !s[s.key(m, port)]
		s[s.key(m, port)] = true
	}
	return free
}

// takeFrom takes the first free port on m's host, starting at port.
func (s portSet) takeFrom(m member, port int) int {
	for !s.take(m, port) {
		port++
	}
	return port
}

// takePair takes the first free client and peer ports on m's host.
func (s portSet) takePair(m member) (port, peerPort int) {
	for port = defaultPort; s[s.key(m, port)] || s[s.key(m, port+1)]; {
		port += 2
	}
	s.take(m, port, port+1)
	return port, port + 1
}

func assignPorts(members []member) error {
	used := portSet{}
	for _, m := range members {
		for _, port := range []int{m.port, m.peerPort} {
			if port != 0 && !used.take(m, port) {
				return fmt.Errorf("the address %s is used twice: each member needs two ports, by default PORT and PORT+1", m.address(port))
			}
		}
	}
	for i, m := range members {
		if m.port == 0 {
			members[i].port, members[i].peerPort = used.takePair(m)
		}
	}
	return nil
}

// assignOptionalPorts returns each member's settings for the ports that are not 0.
func assignOptionalPorts(members []member, etcd, metrics int) (map[member][]byte, error) {
	used, settings := portSet{}, map[member][]byte{}
	for _, m := range members {
		used.take(m, m.port, m.peerPort)
	}
	for i, first := range []int{etcd, metrics} {
		for _, m := range members {
			if first == 0 {
				break
			}
			port := used.takeFrom(m, first)
			if port > 65535 {
				return nil, fmt.Errorf("%s has no free port from %d upwards", m.host, first)
			}
			settings[m] = appendPort(settings[m], []string{"etcd-listen", "metrics-listen"}[i], m.listen(port), m, port)
		}
	}
	return settings, nil
}
