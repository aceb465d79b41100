package rootfs

import (
	"slices"
	"strings"
)

// basePackages are installed in every machine.
var basePackages = []string{
	"systemd", "systemd-sysv", "dbus", "udev", "init", "cloud-init", "openssh-server", "iproute2", "iputils-ping", "nftables",
	"chrony", "systemd-resolved", "ca-certificates", "curl", "python3-minimal", "sudo", "procps", "less", "gpgv", "netbase",
	"debian-archive-keyring", "bind9-dnsutils",
}

// dpkgOptions also apply inside machines. They exclude documentation (but not the man directories, which update-alternatives links
// into) and skip syncs, since a damaged machine is replaced.
var dpkgOptions = []string{
	"path-exclude=/usr/share/man/*/*", "path-exclude=/usr/share/doc/*", "path-exclude=/usr/share/locale/*", "force-unsafe-io",
}

const (
	cloudInitFile = "etc/cloud/cloud.cfg.d/98_provisionr.cfg"
	networkdFile  = "etc/systemd/network/10-cloud-init-eth0.network.d/provisionr.conf"
)

// baseFiles are written into every root file system after the packages, whose files they may replace.
var baseFiles = map[string]string{
	// Enable only the cloud-init modules that Provisionr's user-data uses. The locale module fails without the locales package, and the
	// other modules add seconds to the boot.
	cloudInitFile: `datasource_list: [NoCloud, None]
locale: false
manage_etc_hosts: false
users: []
system_info:
  network:
    renderers: ['networkd']
    activators: ['networkd']
ssh_genkeytypes: ['ed25519']
no_ssh_fingerprints: true
ssh:
  emit_keys_to_console: false
cloud_init_modules: [bootcmd, write-files, set_hostname, users-groups, ssh]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts-user, final-message]
`,
	// Without router advertisements on the bridge systemd-networkd-wait-online would wait 13 s for them.
	networkdFile: "[Network]\nIPv6AcceptRA=no\nLinkLocalAddressing=no\n",
	// A machine's journal must not fill the host's disk.
	"etc/systemd/journald.conf.d/provisionr.conf": "[Journal]\nStorage=persistent\nSystemMaxUse=64M\n",
	"etc/apt/apt.conf.d/80provisionr-image":       "APT::Install-Recommends \"false\";\nAcquire::Languages \"none\";\n",
	"etc/apt/sources.list":                        "",
	"etc/hostname":                                "localhost\n",
	"etc/hosts":                                   "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n",
	"etc/machine-id":                              "",
}

// maskedUnits would interfere with the machine's owner or are useless in a machine.
var maskedUnits = []string{
	"apt-daily.timer", "apt-daily-upgrade.timer", "e2scrub_all.timer", "e2scrub_reap.service", "fstrim.timer",
	"dpkg-db-backup.timer", "man-db.timer", "systemd-firstboot.service", "cloud-init-hotplugd.socket", "console-getty.service", "getty@tty1.service",
}

// enabledUnits are needed, but disabled by default in Debian.
var enabledUnits = []string{"systemd-networkd.service"}

// removedPaths are deleted after the build: the keys and IDs that each machine must generate for itself, and the flag that makes man-db
// rebuild its unused index.
var removedPaths = []string{
	"etc/ssh/ssh_host_ecdsa_key", "etc/ssh/ssh_host_ecdsa_key.pub", "etc/ssh/ssh_host_ed25519_key", "etc/ssh/ssh_host_ed25519_key.pub",
	"etc/ssh/ssh_host_rsa_key", "etc/ssh/ssh_host_rsa_key.pub", "var/lib/man-db/auto-update", "var/lib/dbus/machine-id",
}

// withIfupdown adapts a recipe to Debian 11, whose images use ifupdown and whose cloud-init cannot configure systemd-networkd.
func withIfupdown(r *Recipe) {
	r.Packages = slices.DeleteFunc(r.Packages, func(name string) bool { return name == "systemd-resolved" })
	r.Packages = append(r.Packages, "ifupdown", "resolvconf")
	r.Enabled = nil
	delete(r.Files, networkdFile)
	r.Files[cloudInitFile] = strings.Replace(r.Files[cloudInitFile], "['networkd']", "['eni']", 1)
	// This file holds the build host's resolvers.
	r.Removed = append(r.Removed, "etc/resolvconf/resolv.conf.d/original")
}
