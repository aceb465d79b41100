// Package implied derives what a manifest need not say: the packages that a desired state needs, and the labels of file systems.
//
// Agents install the packages, and servers have them baked into images. What a pool says of a package itself has precedence over what is implied.
package implied

import (
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/distro"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Packages returns the names of the packages, sorted, each once.
func Packages(m *agentv1.MachineComponent, p *agentv1.PoolComponent) []string {
	distribution := m.GetOs().GetDistribution()
	names := []string{"chrony"}
	// A drill always has a firewall, and installs from the lock of its pool.
	lockServesDrills := p.GetBackups() != nil && p.GetPackageLock() != nil
	if p.GetFirewall().GetEnabled() || lockServesDrills {
		names = append(names, "nftables")
	}
	if slices.ContainsFunc(p.GetUsers(), func(u *agentv1.User) bool { return !u.Absent && (u.Admin || len(u.Sudo) > 0) }) {
		names = append(names, "sudo")
	}
	if p.GetSsh() != nil {
		names = append(names, "openssh-server")
	}
	if p.GetSsh().GetPort() != 0 && distro.UsesDnf(distribution) {
		// It has semanage, which lets sshd use the port under SELinux.
		names = append(names, "policycoreutils-python-utils")
	}
	if u := p.GetOsPolicy().GetUnattendedUpgrades(); u == "security" || u == "all" {
		if distro.UsesDnf(distribution) {
			names = append(names, "dnf-automatic")
		} else {
			names = append(names, "unattended-upgrades")
		}
	}
	if p.GetTimezone() != "" {
		names = append(names, "tzdata")
	}
	if p.GetBackups() != nil && !slices.ContainsFunc(p.GetDownloads(), func(d *agentv1.Download) bool { return path.Base(d.Path) == "restic" }) {
		names = append(names, "restic", "ca-certificates")
	}
	names = append(names, Locales(p.GetLocale(), distribution)...)
	if m.GetSharedKernel() {
		// Containers cannot manage modules or file systems.
		return sorted(names)
	}
	if m.GetCopy() != nil {
		names = append(names, "rsync")
	}
	if len(p.GetModules()) > 0 {
		names = append(names, "kmod")
	}
	for _, f := range p.GetFilesystems() {
		switch f.Type {
		case "xfs":
			names = append(names, "xfsprogs")
		case "vfat":
			names = append(names, "dosfstools")
		default:
			names = append(names, "e2fsprogs")
		}
		if f.Partition && !distro.UsesDnf(distribution) {
			// Elsewhere sfdisk comes with util-linux, which every system has.
			names = append(names, "fdisk")
		}
	}
	return sorted(names)
}

// Locales returns the packages that provide a locale. Built-in locales need none.
func Locales(name, distribution string) []string {
	language, _, _ := strings.Cut(name, "_")
	switch {
	case name == "", name == "POSIX", name == "C", strings.HasPrefix(name, "C."):
		return nil
	case distro.UsesDnf(distribution):
		return []string{"glibc-langpack-" + strings.ToLower(language)}
	}
	return []string{"locales"}
}

func sorted(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
