package prove

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	localeresource "github.com/provisionr/provisionr/agent/resource/locale"
	sysctlresource "github.com/provisionr/provisionr/agent/resource/sysctl"
)

// sysctl reads the kernel's own parameters below /proc/sys.
func (p *Prover) sysctl(s *desired.State) verdict {
	const expected = "sysctl as desired"
	wanted := s.Pool.GetSysctl()
	var wrong []string
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		name := parameter(key)
		if s.Machine.GetSharedKernel() && !strings.HasPrefix(name, "net/") {
			return sharedKernel(expected)
		}
		paths, err := p.glob("proc/sys/" + name)
		// A pattern may be meant for interfaces that do not exist yet.
		if err != nil || len(paths) == 0 && !strings.ContainsAny(name, "*?[") {
			wrong = append(wrong, key+" is not a parameter of this kernel")
			continue
		}
		for _, at := range paths {
			// An explicitly named parameter is excluded from patterns (sysctl.d(5)).
			if exact := strings.TrimPrefix(at, "proc/sys/"); exact != name && named(wanted, exact) {
				continue
			}
			content, err := p.host.ReadFile("/" + at)
			if now := strings.Join(strings.Fields(string(content)), " "); err != nil || !sysctlresource.Same(now, wanted[key]) {
				wrong = append(wrong, fmt.Sprintf("%s is %q, not %q", strings.ReplaceAll(strings.TrimPrefix(at, "proc/sys/"), "/", "."), now, wanted[key]))
			}
		}
	}
	return mismatch(expected, wrong, repairs)
}

func named(wanted map[string]string, at string) bool {
	for key := range wanted {
		if parameter(key) == at {
			return true
		}
	}
	return false
}

// parameter converts a name to its path below /proc/sys. If the first separator is a dot, dots and slashes are swapped (sysctl.d(5)).
func parameter(key string) string {
	if i := strings.IndexAny(key, "./"); i >= 0 && key[i] == '/' {
		return key
	}
	return strings.NewReplacer(".", "/", "/", ".").Replace(key)
}

func (p *Prover) glob(pattern string) ([]string, error) {
	root, err := p.host.Open()
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return fs.Glob(root.FS(), pattern)
}

// modules reads which modules are loaded, or built in. Hyphens and underscores are the same to the kernel.
func (p *Prover) modules(s *desired.State) verdict {
	const expected = "modules as desired"
	if s.Machine.GetSharedKernel() {
		return sharedKernel(expected)
	}
	canonical := func(name string) string { return strings.ReplaceAll(name, "-", "_") }
	content, err := p.host.ReadFile("/proc/modules")
	if err != nil {
		return unprovable(expected, "the kernel does not list its modules", "use a kernel with modules")
	}
	// removable has the loaded modules, and says of each whether nothing uses it (proc_modules(5)).
	removable := make(map[string]bool)
	for line := range strings.Lines(string(content)) {
		if f := strings.Fields(line); len(f) >= 4 {
			removable[canonical(f[0])] = f[2] == "0" && f[3] == "-"
		}
	}
	release, _ := p.host.ReadFile("/proc/sys/kernel/osrelease")
	// Built-in modules are not in /proc/modules. Some images lack this file, but /sys/module shows many of them too.
	builtin, _ := p.host.ReadFile(path.Join("/lib/modules", string(bytes.TrimSpace(release)), "modules.builtin"))
	for line := range strings.Lines(string(builtin)) {
		name, _, _ := strings.Cut(path.Base(strings.TrimSpace(line)), ".")
		removable[canonical(name)] = false
	}
	var wrong, stay []string
	for _, m := range s.Pool.GetModules() {
		idle, loaded := removable[canonical(m.Name)]
		shown, _ := p.glob("sys/module/" + canonical(m.Name))
		switch loaded = loaded || len(shown) > 0; {
		case m.Absent && idle:
			wrong = append(wrong, m.Name+" is loaded")
		case m.Absent && loaded:
			stay = append(stay, m.Name)
		case !m.Absent && !loaded:
			wrong = append(wrong, m.Name+" is not loaded")
		}
	}
	return mismatch(expected, wrong, repairs).noting("still loaded, because in use or built in", stay)
}

// timezone reads the zone of /etc/localtime (localtime(5)).
func (p *Prover) timezone(zone string) verdict {
	root, err := p.host.Open()
	if err != nil {
		return blind(zone, err)
	}
	defer root.Close()
	target, err := root.Readlink("etc/localtime")
	if errors.Is(err, fs.ErrNotExist) {
		target = "zoneinfo/UTC" // the default of localtime(5)
	} else if err != nil {
		target = "zoneinfo/a copy of unknown name"
	}
	_, found, _ := strings.Cut(target, "zoneinfo/")
	if found != zone && !(isUTC(found) && isUTC(zone)) {
		return failed(zone, found, repairs)
	}
	if _, err := root.Lstat(path.Join("usr/share/zoneinfo", zone)); err != nil && !isUTC(zone) {
		return failed(zone, "the system has no such time zone", "add package tzdata to the pool")
	}
	return proven(zone, zone)
}

func isUTC(zone string) bool { return zone == "UTC" || zone == "Etc/UTC" }

// locale checks the system's LANG (locale.conf(5)), and that the locale has been generated.
func (p *Prover) locale(want string) verdict {
	var found string
	for _, name := range []string{"/etc/locale.conf", "/etc/default/locale"} {
		content, err := p.host.ReadFile(name)
		if err != nil {
			continue
		}
		if lang := parseRelease(content)["LANG"]; lang != "" {
			found = lang
			break
		}
	}
	if found != want {
		return failed(want, cmp.Or(found, "none"), repairs)
	}
	switch generated, err := localeresource.Generated(p.host, want); {
	case err != nil:
		return blind(want, err)
	case !generated:
		return failed(want, "the locale is set but was not generated", repairs)
	}
	return proven(want, want)
}

// swap checks the active swap areas. Their size excludes the header page (swapon(8)).
func (p *Prover) swap(s *desired.State) verdict {
	want := s.Pool.GetSwap()
	at := cmp.Or(want.GetPath(), "/swapfile")
	expected := fmt.Sprintf("%d MiB in %s", want.GetSizeMib(), at)
	if want.GetSizeMib() == 0 {
		expected = "no swap"
	}
	if s.Machine.GetSharedKernel() {
		return sharedKernel(expected)
	}
	content, err := p.host.ReadFile("/proc/swaps")
	if err != nil {
		return unprovable(expected, "the kernel does not list its swap areas", "use a kernel with swap")
	}
	const header = 64 // KiB: the largest page
	var found []string
	right := want.GetSizeMib() == 0
	for i, line := range strings.Split(strings.TrimSpace(string(content)), "\n") {
		fields := strings.Fields(line)
		if i == 0 || len(fields) < 3 {
			continue
		}
		kib, _ := strconv.ParseUint(fields[2], 10, 64)
		size := uint64(want.GetSizeMib()) << 10
		right = want.GetSizeMib() > 0 && (right || fields[0] == at && kib <= size && kib+header >= size)
		found = append(found, fmt.Sprintf("%d MiB in %s", (kib+header)>>10, fields[0]))
	}
	if !right {
		return failed(expected, cmp.Or(strings.Join(found, ", "), "no swap"), repairs)
	}
	return proven(expected, expected)
}

// filesystems checks the mounts (proc_pid_mountinfo(5)), and that each is configured by UUID.
func (p *Prover) filesystems(s *desired.State) verdict {
	const expected = "filesystems as desired"
	if s.Machine.GetSharedKernel() {
		return sharedKernel(expected)
	}
	content, err := p.host.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return unprovable(expected, "the kernel does not list its mounts", "see whether /proc is mounted")
	}
	mounted := make(map[string][2]string) // type and device of the topmost mount, by mount point
	readOnly := make(map[string]bool)
	for line := range strings.Lines(string(content)) {
		before, after, ok := strings.Cut(line, " - ")
		left, right := strings.Fields(before), strings.Fields(after)
		if ok && len(left) > 5 && len(right) > 2 {
			// After an error, newer kernels leave ext4 flagged as writable and add emergency_ro.
			options := strings.Split(left[5]+","+right[2], ",")
			readOnly[unescape(left[4])] = slices.Contains(options, "ro") || slices.Contains(options, "emergency_ro")
			mounted[unescape(left[4])] = [2]string{right[0], unescape(right[1])}
		}
	}
	table, _ := p.host.ReadFile("/etc/fstab") // A missing file is reported below as a missing entry.
	ids := p.uuids()
	var wrong []string
	for _, f := range s.Pool.GetFilesystems() {
		is, ok := mounted[f.Path]
		kind := cmp.Or(f.Type, "ext4")
		switch id := ids[is[1]]; {
		case !ok:
			wrong = append(wrong, f.Path+" is not mounted")
		case is[0] != kind:
			wrong = append(wrong, fmt.Sprintf("%s is %s, not %s", f.Path, is[0], kind))
		case readOnly[f.Path] && !slices.Contains(f.Options, "ro"):
			return failed(expected, f.Path+" is read-only", "look for disk errors with dmesg and fsck, then mount it again")
		case id == "":
			wrong = append(wrong, fmt.Sprintf("%s is mounted from %s, which has no UUID", f.Path, is[1]))
		case !byUUID(string(table), f.Path, id) && !p.mountUnit(f.Path, id):
			wrong = append(wrong, f.Path+" is not mounted by its UUID at boot")
		}
	}
	return mismatch(expected, wrong, repairs)
}

// uuids are the UUIDs of file systems by device, as udev links them.
func (p *Prover) uuids() map[string]string {
	root, err := p.host.Open()
	if err != nil {
		return nil
	}
	defer root.Close()
	const dir = "dev/disk/by-uuid"
	entries, err := fs.ReadDir(root.FS(), dir)
	if err != nil {
		return nil
	}
	ids := make(map[string]string)
	for _, e := range entries {
		if target, err := root.Readlink(path.Join(dir, e.Name())); err == nil {
			ids["/"+path.Join(dir, target)] = e.Name()
		}
	}
	return ids
}

// mountUnit reports whether a mount point's unit (systemd.mount(5)) refers to the UUID.
func (p *Prover) mountUnit(place, id string) bool {
	unit, err := p.host.ReadFile("/etc/systemd/system/" + host.UnitForPath(place, "mount"))
	return err == nil && slices.Contains(strings.Split(string(unit), "\n"), "What=/dev/disk/by-uuid/"+id)
}

// byUUID reports whether a mount point's entry in fstab(5) refers to the UUID.
func byUUID(table, place, id string) bool {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) > 1 && unescape(fields[1]) == place && (strings.EqualFold(strings.Trim(fields[0], `"`), "UUID="+id) || strings.EqualFold(fields[0], "/dev/disk/by-uuid/"+id)) {
			return true
		}
	}
	return false
}

// unescape undoes the octal escapes of fstab(5) and mountinfo.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// osPolicy reads the state of the security modules; upgrades are files, which the resource compares.
func (p *Prover) osPolicy(s *desired.State) verdict {
	policy := s.Pool.GetOsPolicy()
	if policy.GetSelinux() == "" && policy.GetApparmor() == "" {
		return nothing
	}
	const expected = "ospolicy as desired"
	if s.Machine.GetSharedKernel() {
		return sharedKernel(expected)
	}
	var wrong []string
	if want := policy.GetSelinux(); want != "" {
		now := "disabled"
		if content, err := p.host.ReadFile("/sys/fs/selinux/enforce"); err == nil {
			now = map[string]string{"0": "permissive", "1": "enforcing"}[strings.TrimSpace(string(content))]
		}
		if now != want {
			wrong = append(wrong, fmt.Sprintf("SELinux is %s, not %s", now, want))
		}
	}
	if want := policy.GetApparmor(); want != "" {
		now := "disabled"
		if content, err := p.host.ReadFile("/sys/module/apparmor/parameters/enabled"); err == nil && strings.TrimSpace(string(content)) == "Y" {
			now = "enabled"
		}
		if now != want {
			wrong = append(wrong, fmt.Sprintf("AppArmor is %s, not %s", now, want))
		}
	}
	return mismatch(expected, wrong, "a reboot may be needed: provisionr machine reboot "+s.Machine.GetName())
}

// hugePages proves that transparent huge pages are in one of the given modes.
func (p *Prover) hugePages(remedy string, modes ...string) verdict {
	expected := "transparent huge pages: " + strings.Join(modes, " or ")
	content, err := p.host.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if err != nil {
		return unprovable(expected, "the kernel does not show the mode", "see whether /sys is mounted")
	}
	mode := between(string(content), "[", "]")
	if !slices.Contains(modes, mode) {
		return failed(expected, mode, remedy)
	}
	return proven(expected, mode)
}
