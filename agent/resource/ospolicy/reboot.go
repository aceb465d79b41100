package ospolicy

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/linux"
)

const (
	requiredPath = "/run/reboot-required"
	packagesPath = "/run/reboot-required.pkgs"
	releasePath  = "/proc/sys/kernel/osrelease"
	uptimePath   = "/proc/uptime"
	modulesDir   = "/lib/modules"
	// containerPath exists in containers, which never boot an installed kernel.
	containerPath = "/run/systemd/container"
)

// RebootRequired returns a one-line reason why the machine needs a reboot, or "". It looks for /run/reboot-required and, except in
// containers, for a newer kernel and pending SELinux or AppArmor changes. It runs no program.
func RebootRequired(h *host.Host) string {
	var reasons []string
	if conffile.Exists(h, requiredPath) {
		reason := "packages ask for it"
		if names, err := readValue(h, packagesPath); err == nil && names != "" {
			list := strings.Fields(names)
			slices.Sort(list)
			reason = strings.Join(slices.Compact(list), ", ") + " ask for it"
		}
		reasons = append(reasons, reason)
	}
	if booted := bootTime(h); !conffile.Exists(h, containerPath) {
		if running, err := readValue(h, releasePath); err == nil && running != "" {
			if newest := newestKernel(h, running, booted); newest != "" {
				reasons = append(reasons, "kernel "+newest+" is installed, "+running+" is running")
			}
		}
		reasons = append(reasons, lsmReasons(h, booted)...)
	}
	return strings.Join(reasons, "; ")
}

// bootTime returns when the machine booted, or zero if unknown.
func bootTime(h *host.Host) time.Time {
	uptime, err := readValue(h, uptimePath)
	if err != nil {
		return time.Time{}
	}
	seconds, _, _ := strings.Cut(uptime, " ")
	d, err := time.ParseDuration(seconds + "s")
	if err != nil {
		return time.Time{}
	}
	return time.Now().Add(-d)
}

// changedSince reports whether a file changed after boot. If an older change has not taken effect, another reboot will not help.
func changedSince(h *host.Host, name string, booted time.Time) bool {
	st, err := conffile.Stat(h, h.Resolve(name))
	return err == nil && linux.Ctime(&st).After(booted)
}

// newestKernel returns a newer kernel of the same flavour that was installed since boot, or "".
func newestKernel(h *host.Host, running string, booted time.Time) string {
	d, err := conffile.OpenDir(h, modulesDir)
	if err != nil {
		return ""
	}
	defer d.Close()
	names, err := d.Readdirnames(256)
	if err != nil {
		return ""
	}
	best := running
	for _, name := range names {
		// The leftover directory of a removed kernel has no modules.builtin.
		if flavour(name) == flavour(running) && compareReleases(name, best) > 0 && changedSince(h, modulesDir+"/"+name+"/modules.builtin", booted) {
			best = name
		}
	}
	if best == running {
		return ""
	}
	return best
}

// elRelease matches the part of a RHEL kernel's release that changes with the minor version, such as el9_4.
var elRelease = regexp.MustCompile(`^el\d`)

// pageSize matches the part that marks a kernel for arm64 with larger pages, such as 64k.
var pageSize = regexp.MustCompile(`^\d+k$`)

// flavour returns the part of a kernel release that is not its version, such as cloud-amd64 or arm64-16k.
func flavour(release string) string {
	parts := strings.FieldsFunc(release, func(r rune) bool { return r == '-' || r == '.' || r == '+' })
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool {
		number := p[0] >= '0' && p[0] <= '9' && !pageSize.MatchString(p)
		return number || strings.HasPrefix(p, "deb") || strings.HasPrefix(p, "fc") || elRelease.MatchString(p)
	}), "-")
}

// compareReleases orders releases by their numbers.
func compareReleases(a, b string) int {
	return slices.CompareFunc(numbers(a), numbers(b), func(x, y string) int {
		x, y = strings.TrimLeft(x, "0"), strings.TrimLeft(y, "0")
		return cmp.Or(len(x)-len(y), strings.Compare(x, y))
	})
}

func numbers(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r < '0' || r > '9' })
}

// lsmReasons returns the AppArmor and SELinux changes made since boot that need a reboot to take effect.
func lsmReasons(h *host.Host, booted time.Time) []string {
	var reasons []string
	grub, err := readValue(h, apparmorGrub)
	param, paramErr := readValue(h, apparmorParam)
	apparmorConfigured := err == nil && paramErr == nil && grub != ""
	if apparmorConfigured && changedSince(h, apparmorGrub, booted) {
		if on := strings.Contains(grub, "apparmor=1"); on != (param == "Y") {
			reasons = append(reasons, map[bool]string{true: "AppArmor will be enabled", false: "AppArmor will be disabled"}[on])
		}
	}
	conf, err := readValue(h, selinuxConf)
	if err != nil || !changedSince(h, selinuxConf, booted) {
		return reasons
	}
	enforce, err := readValue(h, selinuxEnforce)
	if err != nil {
		return reasons
	}
	for line := range strings.Lines(conf) {
		mode, ok := strings.CutPrefix(strings.TrimSpace(line), "SELINUX=")
		willBeDisabled := strings.TrimSpace(mode) == "disabled"
		isDisabled := enforce == ""
		if ok && willBeDisabled != isDisabled {
			reasons = append(reasons, "SELinux will be "+strings.TrimSpace(mode))
		}
	}
	return reasons
}
