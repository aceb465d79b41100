package sshport

import (
	"io/fs"
	"net"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/port"
)

const (
	// ConfigPath and ConfigDir are where a machine usually sets its own ports.
	ConfigPath = "/etc/ssh/sshd_config"
	ConfigDir  = ConfigPath + ".d"
	// maxDepth bounds the nesting of Include lines. Deeper files are ignored.
	maxDepth = 4
)

var portOption = regexp.MustCompile(`(?:-p ?|-o ?Port=)(\d+)`)

// Own returns the non-loopback ports on which sshd would listen if the pool did not set ssh.port. There is at least one. It reads the
// configuration instead of the open sockets, so that the result is stable while sshd restarts, and only root can influence it.
func Own(s *desired.State, h *host.Host) []uint16 {
	for _, addresses := range [][]string{socketAddresses(h), daemonAddresses(s, h)} {
		var ports []uint16
		for _, address := range addresses {
			if number := outsidePort(address); number != 0 && !slices.Contains(ports, number) {
				ports = append(ports, number)
			}
		}
		if ports != nil {
			return ports
		}
	}
	return []uint16{port.SSH}
}

// outsidePort reads PORT or HOST:PORT. It returns 0 for anything else, and for a loopback address.
func outsidePort(address string) uint16 {
	name, digits, err := net.SplitHostPort(address)
	if err != nil {
		digits = address
	}
	number, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || name == "localhost" || net.ParseIP(name).IsLoopback() {
		return 0
	}
	return uint16(number)
}

// socketAddresses returns the addresses of sshd's socket unit, if that is enabled and the administrator has changed them.
func socketAddresses(h *host.Host) (addresses []string) {
	const dir = "/etc/systemd/system/"
	for _, unit := range []string{"ssh.socket", "sshd.socket"} {
		if !conffile.IsLink(h, dir+"sockets.target.wants/"+unit) {
			continue
		}
		changes := parse(readAll(h, dir+unit, dir+unit+".d/*.conf"))["listenstream"]
		if changes != nil && !conffile.Exists(h, dir+unit) {
			addresses = []string{strconv.Itoa(port.SSH)} // Drop-ins add to the packaged unit.
		}
		for _, address := range changes {
			if addresses = append(addresses, address); address == "" {
				addresses = nil
			}
		}
	}
	return addresses
}

// daemonAddresses returns the addresses in sshd's configuration, with the precedence of sshd(8): a ListenAddress with a port overrides
// the command line, which overrides Port.
func daemonAddresses(s *desired.State, h *host.Host) (addresses []string) {
	var text string
	for keyword, value := range s.Pool.GetSsh().GetSettings() {
		text += keyword + " " + value + "\n"
	}
	config := parse(text + Config(h))
	defaults := parse(readAll(h, "/etc/default/ssh", "/etc/sysconfig/sshd"))
	var ports []string
	for _, match := range portOption.FindAllStringSubmatch(strings.Join(append(defaults["sshd_opts"], defaults["options"]...), " "), -1) {
		ports = append(ports, match[1])
	}
	if ports == nil {
		ports = config["port"]
	}
	if ports == nil {
		ports = []string{strconv.Itoa(port.SSH)}
	}
	if config["listenaddress"] == nil {
		return ports
	}
	for _, address := range config["listenaddress"] {
		if _, _, err := net.SplitHostPort(address); err == nil {
			addresses = append(addresses, address)
			continue
		}
		for _, number := range ports {
			addresses = append(addresses, net.JoinHostPort(strings.Trim(address, "[]"), number))
		}
	}
	return addresses
}

// Config returns the text of all files of sshd's configuration, except the agent's own.
func Config(h *host.Host) string {
	return withIncludes(h, readAll(h, ConfigDir+"/*.conf", ConfigPath), maxDepth)
}

// withIncludes appends the files that a configuration includes.
func withIncludes(h *host.Host, config string, depth int) string {
	if depth == 0 {
		return config
	}
	for pattern := range strings.FieldsSeq(strings.Join(parse(config)["include"], " ")) {
		if !path.IsAbs(pattern) {
			pattern = path.Join(path.Dir(ConfigPath), pattern)
		}
		config += withIncludes(h, readAll(h, pattern), depth-1)
	}
	return config
}

// readAll concatenates the files that match the patterns. It skips the agent's own files and unreadable ones.
func readAll(h *host.Host, patterns ...string) (text string) {
	for _, pattern := range patterns {
		names, _ := fs.Glob(os.DirFS(h.Root), path.Clean(pattern)[1:])
		for _, name := range names {
			if base := path.Base(name); base != "provisionr.conf" && base != "10-provisionr.conf" {
				content, _ := h.ReadFile("/" + name)
				text += string(content) + "\n"
			}
		}
	}
	return text
}

// parse returns the values of lines such as "Keyword value" and "Keyword=value", by keyword in lower case.
func parse(text string) map[string][]string {
	values := map[string][]string{}
	for line := range strings.Lines(strings.ReplaceAll(text, `"`, "")) {
		line, _, _ = strings.Cut(line, "#")
		if f := strings.Fields(strings.Replace(line, "=", " ", 1)); len(f) > 0 {
			keyword := strings.ToLower(f[0])
			values[keyword] = append(values[keyword], strings.Join(f[1:], " "))
		}
	}
	return values
}
