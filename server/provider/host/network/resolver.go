package network

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"
)

// hostResolvers returns the host's name servers that machines can reach. It reads /etc/resolv.conf. If that file names no usable
// server, for example only a loopback stub, it reads the upstream servers of systemd-resolved (systemd-resolved.service(8)).
func hostResolvers(root fs.FS) ([]netip.Addr, error) {
	for _, path := range []string{"etc/resolv.conf", "run/systemd/resolve/resolv.conf"} {
		data, err := fs.ReadFile(root, path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the host's resolvers: %w", err)
		}
		if servers := parseNameservers(string(data)); len(servers) > 0 {
			return servers, nil
		}
	}
	return nil, nil
}

// parseNameservers returns the servers in a resolv.conf(5), up to the three that a resolver uses. It skips IPv6 and loopback addresses,
// which machines cannot reach.
func parseNameservers(resolvConf string) []netip.Addr {
	var servers []netip.Addr
	for line := range strings.Lines(resolvConf) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[0] != "nameserver" {
			continue
		}
		a, err := netip.ParseAddr(fields[1])
		if err != nil {
			continue
		}
		reachable := a.Is4() && !a.IsLoopback() && !a.IsUnspecified()
		if reachable && !slices.Contains(servers, a) && len(servers) < 3 {
			servers = append(servers, a)
		}
	}
	return servers
}
