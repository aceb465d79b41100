package resolver

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxAsked bounds the name servers, and the domains, that the proof asks.
const maxAsked = 8

// configuration is what the machine's files say about name servers and domains outside the cluster.
type configuration struct {
	// entry is the server that programs ask first.
	entry   string
	servers []netip.AddrPort
	domains []string
	// wished has the domains that the pool's own files name. The others usually come from DHCP, and may mean nothing.
	wished []string
	// ignored describes the settings in the pool's own files that are not in effect.
	ignored []string
}

// readConfiguration reads resolv.conf, the stub's upstreams and the settings of systemd-resolved. Files that cannot be read say nothing.
func (r *resolver) readConfiguration() (c configuration) {
	read := func(path string) string {
		content, _ := r.host.ReadFile(path)
		return string(content)
	}
	conf := read(confPath)
	inUse := nameservers(conf)
	if len(inUse) == 0 {
		return c
	}
	c.entry, c.domains = netip.AddrPortFrom(inUse[0], port.DNS).String(), searchDomains(conf)
	usesResolved, search := isResolvedAddress(inUse[0]), slices.Clone(c.domains)
	for word := range strings.FieldsSeq(read(UpstreamsPath)) {
		if a, err := netip.ParseAddr(word); err == nil {
			inUse = append(inUse, a)
		}
	}
	var settings string
	if usesResolved {
		inUse = append(inUse, nameservers(read(uplinkPath))...)
	}
	for _, a := range inUse {
		c.servers = append(c.servers, netip.AddrPortFrom(a, port.DNS))
	}
	files, _ := r.settingsFiles()
	for _, path := range slices.DeleteFunc(files, func(path string) bool { return path == dropInPath }) {
		content := read(path)
		settings += content + "\n"
		if slices.ContainsFunc(r.state.Pool.GetFiles(), func(f *agentv1.File) bool { return f.Path == path }) {
			c.addWishes(path, content, inUse, search)
		}
	}
	if usesResolved {
		c.addGlobal(settings)
	}
	c.servers = distinct(c.servers, func(s netip.AddrPort) bool { return s.Addr() == stub || isResolvedAddress(s.Addr()) })
	c.domains = distinct(slices.Concat(c.wished, c.domains), func(d string) bool { return d == "" || d == "." })
	return c
}

// addWishes records the settings of one of the pool's files, and those that programs do not get.
func (c *configuration) addWishes(path, content string, inUse []netip.Addr, search []string) {
	for _, server := range parseServers(listSetting(content, "DNS")) {
		// resolv.conf cannot show a server at another port.
		if server.Port() == port.DNS && !slices.Contains(inUse, server.Addr()) {
			c.ignored = append(c.ignored, "the name server "+server.Addr().String()+" of "+path+" is not in use")
		}
	}
	for _, word := range listSetting(content, "Domains") {
		domain, routesOnly := domainOf(word)
		if !routesOnly && domain != "" && !slices.ContainsFunc(search, func(d string) bool { return strings.EqualFold(d, domain) }) {
			c.ignored = append(c.ignored, "the domain "+domain+" of "+path+" is not searched")
		}
		c.wished = append(c.wished, domain)
	}
}

// addGlobal adds what resolv.conf cannot show of systemd-resolved's settings: servers at other ports, and domains that are only routed.
func (c *configuration) addGlobal(settings string) {
	for _, server := range parseServers(listSetting(settings, "DNS")) {
		if server.Port() != port.DNS {
			c.servers = append(c.servers, server)
		}
	}
	for _, word := range listSetting(settings, "Domains") {
		domain, _ := domainOf(word)
		c.domains = append(c.domains, domain)
	}
	if isEncrypted(settings) {
		c.servers = nil // They may answer only over TLS, and must not be asked in plain text.
	}
}

// domainOf parses an item of the setting Domains.
func domainOf(word string) (domain string, routesOnly bool) {
	domain, routesOnly = strings.CutPrefix(word, "~")
	return strings.TrimSuffix(domain, "."), routesOnly
}

// parseServers parses the items of the setting DNS, which have the form ADDRESS[:PORT][%INTERFACE][#NAME]. It leaves out those that are
// tied to an interface.
func parseServers(words []string) (servers []netip.AddrPort) {
	for _, word := range words {
		word, _, _ = strings.Cut(word, "#")
		server, err := netip.ParseAddrPort(word)
		if a, notAlone := netip.ParseAddr(word); notAlone == nil {
			server, err = netip.AddrPortFrom(a, port.DNS), nil
		}
		if err == nil && server.Addr().Zone() == "" {
			servers = append(servers, server)
		}
	}
	return servers
}

// listSetting returns the items of a list in resolved.conf(5). Assignments add to it, and an empty one clears it.
func listSetting(settings, name string) (words []string) {
	for line := range strings.Lines(settings) {
		switch key, value, _ := strings.Cut(line, "="); {
		case strings.TrimSpace(key) != name:
		case strings.TrimSpace(value) == "":
			words = nil
		default:
			words = append(words, strings.Fields(value)...)
		}
	}
	return words
}

// isEncrypted reports whether systemd-resolved asks its servers only over TLS.
func isEncrypted(settings string) (encrypted bool) {
	for _, value := range listSetting(settings, "DNSOverTLS") {
		encrypted, _ = text.Truth(value)
	}
	return encrypted
}

// distinct returns the first maxAsked items that are neither repeated nor to be skipped.
func distinct[T comparable](items []T, skip func(T) bool) (list []T) {
	for _, item := range items {
		if len(list) < maxAsked && !skip(item) && !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}
