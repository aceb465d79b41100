//go:build linux

package bake

import (
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/cloudinit"
)

// patterns is a list of patterns for path.Match.
type patterns []string

// cover reports whether name or one of its parent directories matches a pattern.
func (p patterns) cover(name string) bool {
	for ; name != "/"; name = path.Dir(name) {
		if p.match(name) {
			return true
		}
	}
	return false
}

func (p patterns) match(name string) bool {
	return slices.ContainsFunc(p, func(pattern string) bool {
		matched, _ := path.Match(pattern, name) // The patterns are valid.
		return matched
	})
}

// skippedDirs are not scanned, because they are not part of the image or are emptied anyway.
var skippedDirs = patterns{"/proc", "/sys", "/dev", "/run", "/tmp", "/var/tmp", "/var/log", "/snap", "/mnt", "/media"}

// identityFiles are specific to one machine, and are removed from an image. The next boot creates them again.
var identityFiles = patterns{
	"/etc/ssh/ssh_host_*", "/var/lib/dbus/machine-id", "/var/lib/systemd/credential.secret",
	"/var/lib/systemd/random-seed", "/var/lib/urandom/random-seed", "/var/lib/random-seed",
	"/boot/loader/random-seed", "/boot/efi/loader/random-seed", "/efi/loader/random-seed",
	"/var/lib/systemd/timers/*", "/var/lib/systemd/timesync/*", "/var/lib/chrony/*", "/var/log/journal/*", "/tmp/*", "/var/tmp/*",
	// How far the logs have been read and rotated, which changes at any time.
	"/var/lib/rsyslog/*", "/var/lib/logrotate/*",
	// cloud-init's instance and network, and the state of the clouds' own agents.
	"/var/lib/cloud/instance", "/var/lib/cloud/instances", "/var/lib/cloud/data", "/var/lib/cloud/sem", "/var/lib/cloud/seed/nocloud",
	"/etc/netplan/50-cloud-init.yaml", "/etc/systemd/network/10-cloud-init-*.network", "/etc/network/interfaces.d/50-cloud-init*",
	"/etc/NetworkManager/system-connections/cloud-init-*", "/etc/udev/rules.d/70-persistent-net.rules",
	"/var/lib/waagent/*", "/var/lib/amazon/ssm/*", "/etc/google_instance_id",
	// DHCP leases, and the agent's record of the time servers, which may come from a lease.
	"/var/lib/provisionr-agent/had-no-chrony",
	"/var/lib/dhcp/*", "/var/lib/dhclient/*", "/var/lib/dhcpcd/*", "/etc/dhcpcd.duid", "/var/lib/NetworkManager/*",
	// The agent's tokens and units. Its program stays, and saves a download if the servers still have that version.
	path.Dir(cloudinit.BootstrapPath), begunPath, programs.Dir + "/bootstrap", programs.Dir + "/provisionr-agent.installed",
	"/etc/systemd/system/" + cloudinit.AgentUnit, "/etc/systemd/system/*.wants/" + cloudinit.AgentUnit,
	"/etc/systemd/system/" + cloudinit.BootstrapUnit, "/etc/systemd/system/*.wants/" + cloudinit.BootstrapUnit,
}

// shareableFiles are generated while packages are installed, but can safely be the same on all machines.
var shareableFiles = patterns{
	// The records of package managers and of the agent. debconf keeps passwords in a file of their own.
	"/var/lib/dpkg", "/var/lib/apt", "/var/cache/apt", "/var/lib/ucf", "/var/cache/debconf/config.dat*", "/var/cache/debconf/templates.dat*",
	"/var/lib/rpm", "/usr/lib/sysimage", "/var/lib/dnf", "/var/cache/dnf", "/var/cache/libdnf5", "/etc/dnf/dnf.conf", "/var/lib/alternatives",
	"/var/lib/systemd/deb-systemd-*", "/var/lib/provisionr-agent", "/var/lib/update-notifier", "/var/lib/command-not-found",
	"/var/lib/ubuntu-advantage", "/var/lib/PackageKit", "/var/lib/snapd", "/var/cache/snapd", "/var/cache/swcatalog", "/var/lib/swcatalog",
	// Accounts and settings of the system.
	"/etc/passwd*", "/etc/group*", "/etc/shadow*", "/etc/gshadow*", "/etc/subuid*", "/etc/subgid*", "/etc/shells", "/var/lib/shells.state",
	"/etc/nsswitch.conf", "/etc/pam.d/common-*", "/var/lib/pam", "/etc/timezone", "/etc/locale.*", "/etc/default/locale", "/etc/inputrc",
	"/etc/apt/apt.conf.d/20auto-upgrades", "/etc/selinux", "/var/lib/selinux", "/etc/apparmor.d/local", "/var/cache/apparmor",
	// Trusted authorities.
	"/etc/ca-certificates.conf*", "/etc/ssl/certs/ca-certificates.crt", "/etc/ssl/certs/java/cacerts", "/etc/pki/ca-trust/extracted",
	// Indexes, caches and compiled forms.
	"/etc/ld.so.cache", "/var/cache/ldconfig", "/usr/lib/locale", "/usr/lib/modules/*/modules.*", "/boot/initrd.img-*",
	"/usr/lib/udev/hwdb.bin", "/etc/udev/hwdb.bin", "/var/lib/systemd/catalog", "/usr/lib/*/gconv/gconv-modules.cache",
	"/usr/lib/*/gio/modules/giomodule.cache", "/usr/lib/*/gdk-pixbuf-2.0/*/loaders.cache", "/usr/share/glib-2.0/schemas/gschemas.compiled",
	"/var/cache/man", "/var/cache/fontconfig", "/usr/share/fonts/*/*/.uuid", "/usr/share/fonts/*/.uuid", "/usr/share/fonts/.uuid",
	"/usr/local/share/fonts/.uuid", "/usr/share/icons/*/icon-theme.cache", "/usr/share/info/dir*", "/usr/share/mime", "/etc/mailcap",
	"/usr/share/applications/mimeinfo.cache", "/etc/sgml", "/etc/xml", "/var/lib/sgml-base", "/var/lib/xml-core", "/var/cache/cracklib",
	"/usr/lib/jvm/*/lib/server/classes*.jsa", "/var/lib/binfmts", "/var/lib/python", "/etc/python3*/sitecustomize.py",
	"/usr/lib/*/gtk-*/*/immodules.cache",
}

// isKnownPath reports whether a generated file is harmless in an image, because it is either shareable or removed later.
func isKnownPath(name string) bool {
	return strings.HasSuffix(name, ".pyc") || identityFiles.cover(name) || shareableFiles.cover(name)
}

// bootLinks start units at boot.
var bootLinks = patterns{
	"/etc/systemd/system/*.wants/*", "/usr/lib/systemd/system/*.wants/*", "/lib/systemd/system/*.wants/*",
	"/etc/systemd/system/*.requires/*", "/usr/lib/systemd/system/*.requires/*", "/lib/systemd/system/*.requires/*", "/etc/rc?.d/S*",
}
