// Package formertime records which time daemon and NTP servers a machine used before the agent installed chrony. On Debian and Ubuntu,
// installing chrony removes the previous daemon but leaves its configuration.
package formertime

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// Path holds the [Record]. Agents of 0.4.0 left the file empty.
const Path = conffile.StateDir + "/had-no-chrony"

const timesyncd = "systemd-timesyncd"

// Packages and Units name the time daemons that chrony displaces.
var (
	Packages = []string{timesyncd, "ntpsec", "ntp", "openntpd"}
	Units    = []string{timesyncd + ".service", "ntpsec.service", "ntp.service", "ntpd.service", "openntpd.service"}
)

// Record describes the machine just before it got chrony.
type Record struct {
	// Packages are the time daemons that were installed, and Sources their servers as lines of chrony.conf(5).
	Packages []string `json:"packages"`
	Sources  string   `json:"sources"`
	// Implied means that the pool did not list chrony.
	Implied bool `json:"implied"`
	// HadConfig means that a configuration was left from an earlier installation of chrony.
	HadConfig bool `json:"hadConfig"`
}

// Load returns the record, or the zero one if none can be read.
func Load(h *host.Host) (r Record) {
	if content, err := h.ReadFile(Path); err != nil || json.Unmarshal(content, &r) != nil {
		return Record{}
	}
	return r
}

// Sources returns the NTP servers that are configured for the given time daemon packages, as lines of chrony.conf(5).
func Sources(h *host.Host, packages []string) (sources string) {
	if slices.ContainsFunc(packages, func(name string) bool { return name != timesyncd }) {
		sources = cmp.Or(ntpdSources(h, "run/ntpsec/ntp.conf.dhcp"), ntpdSources(h, "etc/ntpsec/ntp.conf", "etc/ntpsec/ntp.d/*.conf"),
			ntpdSources(h, "etc/ntp.conf", "etc/openntpd/ntpd.conf"))
	}
	return cmp.Or(sources, timesyncdSources(h))
}

func ntpdSources(h *host.Host, patterns ...string) (sources string) {
	directives := map[string]string{"server": "server", "peer": "server", "pool": "pool", "servers": "pool"}
	for _, f := range fields(h, patterns...) {
		f = slices.DeleteFunc(f, func(word string) bool { return word == "-4" || word == "-6" })
		if len(f) < 2 || directives[f[0]] == "" || strings.HasPrefix(f[1], "127.127.") { // That is ntpd's address of a reference clock.
			continue
		}
		sources += directives[f[0]] + " " + f[1] + " iburst prefer"
		if slices.Contains(f[2:], "nts") {
			sources += " nts"
		}
		sources += "\n"
	}
	return sources
}

// timesyncdSources returns the servers of systemd-timesyncd, according to timesyncd.conf(5). It includes the per-link servers, such as
// those from DHCP, which are in the state file of systemd-networkd.
func timesyncdSources(h *host.Host) (sources string) {
	lists := map[string][]string{}
	const dropIns = "/systemd/timesyncd.conf.d/*.conf"
	for _, f := range fields(h, "etc/systemd/timesyncd.conf", "usr/lib"+dropIns, "run"+dropIns, "etc"+dropIns, "run/systemd/netif/state") {
		lists[f[0]] = append(lists[f[0]], f[1:]...)
		if len(f) == 1 { // An empty assignment resets the list.
			lists[f[0]] = nil
		}
	}
	servers := lists["NTP"]
	if servers == nil {
		servers = lists["FallbackNTP"]
	}
	for _, server := range servers {
		sources += "server " + server + " iburst prefer\n"
	}
	return sources
}

// fields returns the words of each line in the matching files. It skips the agent's own, and those that cannot be read.
func fields(h *host.Host, patterns ...string) (lines [][]string) {
	for _, pattern := range patterns {
		names, _ := fs.Glob(os.DirFS(h.Root), pattern)
		for _, name := range names {
			if path.Base(name) == "provisionr.conf" {
				continue
			}
			content, _ := h.ReadFile("/" + name)
			for line := range strings.Lines(string(content)) {
				line, _, _ = strings.Cut(line, "#")
				if f := strings.Fields(strings.Replace(line, "=", " ", 1)); len(f) > 0 {
					lines = append(lines, f)
				}
			}
		}
	}
	return lines
}
