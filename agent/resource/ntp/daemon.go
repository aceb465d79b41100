package ntp

import (
	"slices"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// daemon describes a time daemon as a distribution packages it.
type daemon struct {
	name, unit string
	// mainPath is the distribution's chrony.conf, ownPath is the agent's configuration file, and dropInPath is the agent's drop-in for
	// the unit.
	mainPath, ownPath, dropInPath string
	// include is the line that makes mainPath read ownPath. It is added unless mainPath reads that directory.
	include string
	// sources is a directory of additional sources, where Ubuntu keeps its defaults.
	sources string
	// command runs chronyd without setting the clock.
	command string
}

var (
	// debianChrony is for Debian and Ubuntu, whose chrony.conf reads conf.d, except in some of Debian's cloud images.
	debianChrony = daemon{
		name: "chrony", unit: "chrony.service", mainPath: "/etc/chrony/chrony.conf", ownPath: "/etc/chrony/conf.d/provisionr.conf",
		include:    "include /etc/chrony/conf.d/provisionr.conf",
		sources:    "/etc/chrony/sources.d",
		dropInPath: "/etc/systemd/system/chrony.service.d/provisionr.conf", command: "!/usr/sbin/chronyd -x $DAEMON_OPTS",
	}
	// fedoraChrony is for Fedora and its derivatives.
	fedoraChrony = daemon{
		name: "chrony", unit: "chronyd.service", mainPath: "/etc/chrony.conf", ownPath: "/etc/chrony.d/provisionr.conf",
		include:    "include /etc/chrony.d/provisionr.conf",
		dropInPath: "/etc/systemd/system/chronyd.service.d/provisionr.conf", command: "/usr/sbin/chronyd -x $OPTIONS",
	}
	// timesyncd needs only a drop-in.
	timesyncd = daemon{name: "timesyncd", unit: "systemd-timesyncd.service", ownPath: "/etc/systemd/timesyncd.conf.d/provisionr.conf"}
)

// facts describes the manifest and the machine, as far as they determine which time daemon to use.
type facts struct {
	// chronyWanted and chronyUnwanted mean that the manifest lists the package chrony as present or as absent.
	chronyWanted, chronyUnwanted bool
	// debian, fedora and timesyncd report which units exist.
	debian, fedora, timesyncd bool
	// dnf means that the machine uses dnf.
	dnf bool
}

// choose prefers chrony if it is listed or installed, and then systemd-timesyncd. It returns the zero daemon if chrony is listed as
// absent and there is no alternative.
func choose(f facts) daemon {
	chrony := debianChrony
	if !f.debian && (f.fedora || f.dnf) {
		chrony = fedoraChrony
	}
	installed := (f.debian || f.fedora) && !f.chronyUnwanted
	switch {
	case f.chronyWanted, installed:
		return chrony
	case f.timesyncd:
		return timesyncd
	case f.chronyUnwanted:
		return daemon{}
	}
	return chrony
}

// listed reports whether the manifest lists a package as present (wanted) or as absent (unwanted). Both are false if it is not listed.
func listed(packages []*agentv1.Package, name string) (wanted, unwanted bool) {
	i := slices.IndexFunc(packages, func(p *agentv1.Package) bool { return p.Name == name })
	if i < 0 {
		return false, false
	}
	return !packages[i].Absent, packages[i].Absent
}
