package network

import (
	"fmt"
	"path"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// manager is the program that configures an interface.
type manager int

const (
	// none means unmanaged: the agent reapplies the settings itself.
	none manager = iota
	networkd
	networkManager
	ifupdown
)

// facts contains the files from which detect determines an interface's manager.
type facts struct {
	linkName string
	// networkd is the content of /run/systemd/netif/links/INDEX.
	networkd string
	// networkManager is the content of /run/NetworkManager/devices/INDEX.
	networkManager string
	// interfaces is the concatenation of /etc/network/interfaces and interfaces.d.
	interfaces string
	// ifstate is the content of /run/network/ifstate.
	ifstate string
}

// detect returns an interface's manager and, for networkd, its .network file. Runtime state takes precedence over configuration.
func detect(f facts) (manager, string) {
	if file := value(f.networkd, "NETWORK_FILE"); file != "" && value(f.networkd, "ADMIN_STATE") != "unmanaged" {
		return networkd, path.Base(file)
	}
	if value(f.networkManager, "managed") == "true" {
		return networkManager, ""
	}
	if inIfstate(f.ifstate, f.linkName) || configured(f.interfaces, f.linkName) {
		return ifupdown, ""
	}
	return none, ""
}

// value returns a setting of a file of lines KEY=VALUE.
func value(text, key string) string {
	for line := range strings.Lines(text) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), key+"="); ok {
			return v
		}
	}
	return ""
}

// inIfstate reports whether ifupdown's state has the interface, as eth0=eth0 or eth0.
func inIfstate(state, name string) bool {
	for line := range strings.Lines(state) {
		if physical, _, _ := strings.Cut(strings.TrimSpace(line), "="); physical == name {
			return true
		}
	}
	return false
}

// configured reports whether interfaces(5) has the interface with a method that configures it.
func configured(text, name string) bool {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) >= 4 && f[0] == "iface" && f[1] == name && f[3] != "manual" {
			return true
		}
	}
	return false
}

// file returns the file that persists the configuration, or nil for an unmanaged interface.
func (m manager) file(network, link string, c config) *conffile.File {
	switch m {
	case networkd:
		return &conffile.File{Path: "/etc/systemd/network/" + network + ".d/50-provisionr.conf", Content: dropIn(c), Absent: c.empty()}
	case networkManager:
		return &conffile.File{Path: dispatcherPath, Mode: 0o755, Absent: c.empty(),
			Content: script(fmt.Sprintf("[ \"$1\" = %s ] && [ \"$2\" = up ] || exit 0", link), link, c)}
	case ifupdown:
		return &conffile.File{Path: hookPath, Mode: 0o755, Absent: c.empty(), Content: script(fmt.Sprintf("[ \"$IFACE\" = %s ] || exit 0", link), link, c)}
	}
	return nil
}

const (
	dispatcherPath = "/etc/NetworkManager/dispatcher.d/50-provisionr"
	hookPath       = "/etc/network/if-up.d/provisionr"
)

// dropIn renders the configuration as a drop-in for systemd.network(5).
func dropIn(c config) []byte {
	var b strings.Builder
	b.WriteString("# Managed by provisionr-agent.\n")
	if c.MTU > 0 {
		fmt.Fprintf(&b, "[Link]\nMTUBytes=%d\n", c.MTU)
	}
	for _, a := range c.Addresses {
		fmt.Fprintf(&b, "[Address]\nAddress=%s\n", a)
	}
	for _, r := range c.Routes {
		// GatewayOnLink is needed because networkd may add the route at boot before DHCP has finished. If the kernel rejected the
		// route, networkd would fail the whole interface (systemd#9001).
		fmt.Fprintf(&b, "[Route]\nDestination=%s\nGateway=%s\nGatewayOnLink=yes\n", r.To, r.Via)
		if r.Metric > 0 {
			fmt.Fprintf(&b, "Metric=%d\n", r.Metric)
		}
	}
	return []byte(b.String())
}

// script renders an idempotent hook that runs when the interface comes up.
func script(guard, link string, c config) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "#!/bin/sh\n# Managed by provisionr-agent.\n%s\n", guard)
	if c.MTU > 0 {
		fmt.Fprintf(&b, "ip link set dev %s mtu %d\n", link, c.MTU)
	}
	for _, a := range c.Addresses {
		fmt.Fprintf(&b, "ip address replace %s dev %s\n", a, link)
	}
	for _, r := range c.Routes {
		fmt.Fprintf(&b, "ip route replace %s\n", strings.Join(r.ipArgs(link), " "))
	}
	b.WriteString("exit 0\n")
	return []byte(b.String())
}
