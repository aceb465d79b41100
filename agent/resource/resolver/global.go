package resolver

import (
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/text"
)

// earlierSettings returns the concatenated configuration files that systemd-resolved reads before the agent's drop-in
// (resolved.conf(5), "Configuration Directories and Precedence"). It returns "" if any file is unreadable, so that the agent does not
// replace a list of DNS servers that it knows only in part.
func (r *resolver) earlierSettings() (settings string) {
	byName := map[string]string{"": "/etc/systemd/resolved.conf"}
	for _, top := range []string{"/usr/lib", "/usr/local/lib", "/run", "/etc"} {
		dir := top + "/systemd/resolved.conf.d"
		names, err := conffile.List(r.host, dir, "*.conf")
		if err != nil {
			return ""
		}
		for _, name := range names {
			if name < path.Base(dropInPath) {
				byName[name] = dir + "/" + name
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		part, err := r.read(byName[name])
		if err != nil {
			return ""
		}
		settings += part + "\n"
	}
	return settings
}

// serversToReplace returns the global DNS servers in systemd-resolved's settings that the stub (the agent's DNS server on loopback) replaces
// and forwards to. They must be replaced because resolved sticks to one server for as long as it responds, so it would never query a
// stub listed after them. The result is nil if the stub cannot query them as resolved does: over TLS, at another port or through one
// interface.
func serversToReplace(settings string) (servers []netip.Addr) {
	var words []string
	encrypted := false
	for line := range strings.Lines(settings) {
		key, value, _ := strings.Cut(line, "=")
		switch key, value = strings.TrimSpace(key), strings.TrimSpace(value); {
		case key == "DNSOverTLS":
			encrypted, _ = text.Truth(value)
		case key == "DNS" && value == "":
			words = nil
		case key == "DNS":
			words = append(words, strings.Fields(value)...)
		}
	}
	for _, word := range words {
		address, _, _ := strings.Cut(word, "#") // the name for TLS
		server, err := netip.ParseAddr(address)
		if err != nil || encrypted {
			return nil
		}
		if server != stub && !isResolvedAddress(server) {
			servers = append(servers, server)
		}
	}
	return servers
}
