package resolver

import (
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// settingsFiles returns the configuration files of systemd-resolved, in the order in which it reads them (resolved.conf(5), "Configuration
// Directories and Precedence"). The first may not exist.
func (r *resolver) settingsFiles() ([]string, error) {
	byName := map[string]string{}
	for _, top := range []string{"/usr/lib", "/usr/local/lib", "/run", "/etc"} {
		dir := top + "/systemd/resolved.conf.d"
		names, err := conffile.List(r.host, dir, "*.conf")
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			byName[name] = dir + "/" + name
		}
	}
	files := []string{"/etc/systemd/resolved.conf"}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		files = append(files, byName[name])
	}
	return files, nil
}

// earlierSettings returns the concatenated configuration files that systemd-resolved reads before the agent's drop-in. It returns "" if
// any file is unreadable, so that the agent does not replace a list of DNS servers that it knows only in part.
func (r *resolver) earlierSettings() (settings string) {
	files, err := r.settingsFiles()
	if err != nil {
		return ""
	}
	for i, name := range files {
		if i > 0 && path.Base(name) >= path.Base(dropInPath) {
			break
		}
		part, err := r.read(name)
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
	for _, word := range listSetting(settings, "DNS") {
		address, _, _ := strings.Cut(word, "#") // the name for TLS
		server, err := netip.ParseAddr(address)
		if err != nil || isEncrypted(settings) {
			return nil
		}
		if server != stub && !isResolvedAddress(server) {
			servers = append(servers, server)
		}
	}
	return servers
}
