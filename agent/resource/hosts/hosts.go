package hosts

import (
	"bytes"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/linux"
)

const (
	kernelName = "/proc/sys/kernel/hostname"
	hostsPath  = "/etc/hosts"
	namePath   = "/etc/hostname"
	header     = "# Managed by provisionr-agent.\n"
	loopback   = "127.0.0.1 localhost\n"
	marker     = "# --- provisionr: lines below this one are yours and are kept ---"
	// debianLoopback is the address that Debian gives the host name.
	debianLoopback = "127.0.1.1"
	// maxHosts bounds what is read of /etc/hosts.
	maxHosts = 1 << 20
)

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "hosts", BeforeServices: true, New: New, Leave: leave, Proofs: proofs}

// New returns the resources for the host name and /etc/hosts.
func New(s *desired.State, h *host.Host) []converge.Resource {
	if s.Pool.GetKeepHostname() {
		return []converge.Resource{originalName{h}, &hostsFile{host: h, fqdn: s.Machine.GetFqdn(), address: s.Machine.GetAddress()}}
	}
	name := s.Machine.GetName()
	return []converge.Resource{
		&hostname{
			host: h, name: name,
			file: conffile.File{Path: namePath, Content: []byte(name + "\n")},
		},
		&hostsFile{host: h, name: name, fqdn: s.Machine.GetFqdn(), address: s.Machine.GetAddress()},
	}
}

// hostname is the resource that sets the host name, in /etc/hostname and in the kernel.
type hostname struct {
	host *host.Host
	name string
	file conffile.File
}

func (r *hostname) Name() string { return "hosts/hostname" }

// Traits implements converge.Resource. The kernel's host name raises no inotify event, so the full check covers it.
func (r *hostname) Traits() converge.Traits {
	return converge.Traits{Triggers: resource.OnFiles(r.file.Path)}
}

func (r *hostname) Check(context.Context) (converge.Change, error) {
	text, err := conffile.Check(r.host, &r.file)
	if err != nil {
		return converge.Change{}, err
	}
	now, err := conffile.Read(r.host, kernelName, 256)
	if err != nil {
		return converge.Change{}, err
	}
	if got := string(bytes.TrimSpace(now)); got != r.name {
		text = textdiff.Join(text, "host name is "+got+", wanted "+r.name)
	}
	return converge.Change{Diff: text}, nil
}

func (r *hostname) Apply(context.Context) error {
	if err := rememberName(r.host); err != nil {
		return err
	}
	if err := conffile.Apply(r.host, &r.file); err != nil {
		return err
	}
	return setKernelName(r.host, r.name)
}

// setKernelName sets the running host name. A container may allow sethostname(2) even if /proc/sys is read-only.
func setKernelName(h *host.Host, name string) error {
	root, err := h.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	err = root.WriteFile(strings.TrimPrefix(kernelName, "/"), []byte(name), 0o644)
	// The system call affects the real machine, so use it only if the host's root is the real root.
	if err != nil && h.Root == "/" {
		err = linux.Sethostname([]byte(name))
	}
	if err != nil {
		return errs.New(errs.Internal, "cannot set the host name %s: %w", name, err)
	}
	return nil
}

// hostsFile is the resource that manages /etc/hosts. Its name field is empty if the pool sets keepHostname.
type hostsFile struct {
	host                *host.Host
	name, fqdn, address string
}

func (r *hostsFile) Name() string { return "hosts/" + hostsPath }

// Traits implements converge.Resource.
func (*hostsFile) Traits() converge.Traits {
	return converge.Traits{Triggers: resource.OnFiles(hostsPath)}
}

func (r *hostsFile) Check(context.Context) (converge.Change, error) {
	f, err := r.desiredFile()
	if err != nil {
		return converge.Change{}, err
	}
	text, err := conffile.Check(r.host, f)
	return converge.Change{Diff: text}, err
}

func (r *hostsFile) Apply(context.Context) error {
	f, err := r.desiredFile()
	if err == nil && r.name != "" {
		err = rememberName(r.host)
	}
	if err != nil {
		return err
	}
	return conffile.Apply(r.host, f)
}

func (r *hostsFile) desiredFile() (*conffile.File, error) {
	if _, err := netip.ParseAddr(r.address); err != nil {
		return nil, errs.New(errs.Invalid, "cannot write %s: the machine has no address yet", hostsPath)
	}
	now, err := conffile.ReadOptional(r.host, hostsPath, maxHosts)
	if err != nil {
		return nil, err
	}
	if len(now) > maxHosts {
		return nil, errs.New(errs.Exhausted, "cannot edit %s: it is larger than 1 MiB", hostsPath).WithHint("shorten it, or move its entries to DNS")
	}
	return &conffile.File{Path: hostsPath, Content: render(string(now), r.address, r.fqdn, r.name), Keep: true}, nil
}

// render returns the desired /etc/hosts, including the existing lines that must be kept.
func render(current, address, fqdn, name string) []byte {
	var b strings.Builder
	b.WriteString(header + loopback + strings.TrimSpace(address+" "+fqdn+" "+name) + "\n\n" +
		"::1 localhost ip6-localhost ip6-loopback\nff02::1 ip6-allnodes\nff02::2 ip6-allrouters\n" + marker + "\n")
	for _, line := range preservedLines(current, address, fqdn, name) {
		b.WriteString(line + "\n")
	}
	return []byte(b.String())
}

// standardNames are the names that distributions put into /etc/hosts by default.
var standardNames = []string{
	"localhost", "localhost.localdomain", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback", "ip6-localnet", "ip6-mcastprefix",
	"ip6-allnodes", "ip6-allrouters", "ip6-allhosts",
}

// preservedLines returns the lines of the current /etc/hosts that the agent must keep: the lines below the marker or, if there is no
// marker, the lines with non-standard names. It removes the machine's own names from lines that map them to another address. On the
// machine zk-1, for example, "127.0.1.1 zk-1 shop" becomes "127.0.1.1 shop".
func preservedLines(current, address, fqdn, name string) []string {
	above, below, hasMarker := strings.Cut(current, marker+"\n")
	if !hasMarker {
		above, below = "", current
	}
	isOwnName := func(n string) bool { return strings.EqualFold(n, fqdn) || strings.EqualFold(n, name) }
	keep := addedAliases(above, address, fqdn)
	for line := range strings.Lines(below) {
		line = strings.TrimRight(line, " \t\r\n")
		mapping, _, _ := strings.Cut(line, "#")
		f := strings.Fields(mapping)
		if len(f) > 1 && f[0] != address && slices.ContainsFunc(f[1:], isOwnName) {
			if f = append(f[:1], slices.DeleteFunc(f[1:], isOwnName)...); len(f) == 1 {
				continue
			}
			line = strings.TrimSpace(strings.Join(f, " ") + " " + line[len(mapping):])
		}
		switch {
		// Blank lines and comments are kept only below the marker.
		case len(f) == 0:
			if !hasMarker {
				continue
			}
		// In a file that was not managed yet, drop the lines that have only standard names.
		case !hasMarker && !slices.ContainsFunc(f[1:], func(n string) bool { return !slices.Contains(standardNames, n) }):
			continue
		}
		keep = append(keep, line)
	}
	return keep
}

// addedAliases returns, as lines of their own, the aliases that somebody has appended to the agent's entry for the machine.
func addedAliases(managed, address, fqdn string) (lines []string) {
	short, _, _ := strings.Cut(fqdn, ".")
	for line := range strings.Lines(managed) {
		line, _, _ = strings.Cut(line, "#")
		if f := strings.Fields(line); len(f) > 2 && f[0] == address && f[1] == fqdn {
			if aliases := slices.DeleteFunc(f[2:], func(name string) bool { return name == short }); len(aliases) > 0 {
				lines = append(lines, address+" "+strings.Join(aliases, " "))
			}
		}
	}
	return lines
}
