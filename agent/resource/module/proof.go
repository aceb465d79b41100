package module

import (
	"bytes"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_MODULES, Covers: []string{"module"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return len(s.Pool.GetModules()) > 0 },
}}

// observe checks that the pool's kernel modules are loaded or built in with their options, and that modules marked absent are not.
// The kernel treats hyphens and underscores in names as the same.
func observe(p *prove.Round) prove.Verdict {
	const expected = "modules as desired"
	if p.State.Machine.GetSharedKernel() {
		return prove.SharedKernel(expected)
	}
	canonical := func(name string) string { return strings.ReplaceAll(name, "-", "_") }
	content, err := p.Host.ReadFile("/proc/modules")
	if err != nil {
		return prove.Unprovable(expected, "the kernel does not list its modules", "use a kernel with modules")
	}
	// removable has an entry for each loaded module, which is true if the module is unused (proc_modules(5)).
	removable := make(map[string]bool)
	for line := range strings.Lines(string(content)) {
		if f := strings.Fields(line); len(f) >= 4 {
			removable[canonical(f[0])] = f[2] == "0" && f[3] == "-"
		}
	}
	release, _ := p.Host.ReadFile("/proc/sys/kernel/osrelease")
	// Built-in modules are not in /proc/modules. Some images lack this file, but /sys/module shows many of them too.
	builtin, _ := p.Host.ReadFile(path.Join("/lib/modules", string(bytes.TrimSpace(release)), "modules.builtin"))
	for line := range strings.Lines(string(builtin)) {
		name, _, _ := strings.Cut(path.Base(strings.TrimSpace(line)), ".")
		removable[canonical(name)] = false
	}
	var wrong, untilBoot []string
	for _, m := range p.State.Pool.GetModules() {
		idle, loaded := removable[canonical(m.Name)]
		shown, _ := p.Glob("sys/module/" + canonical(m.Name))
		switch loaded = loaded || len(shown) > 0; {
		case m.Absent && idle:
			wrong = append(wrong, m.Name+" is loaded")
		case m.Absent && loaded:
			untilBoot = append(untilBoot, m.Name+" is still loaded, because it is in use or built in")
		case !m.Absent && !loaded:
			wrong = append(wrong, m.Name+" is not loaded")
		case !m.Absent:
			untilBoot = append(untilBoot, unappliedOptions(p, canonical(m.Name), m.Options)...)
		}
	}
	if len(wrong) > 0 {
		return prove.Mismatch(expected, wrong, prove.Repairs)
	}
	return prove.Mismatch(expected, untilBoot, "run `provisionr machine reboot "+p.State.Machine.GetName()+"`; "+
		"if the module is built in or comes from the initramfs, only the kernel's command line can change it")
}

// unappliedOptions describes the options that a module does not have, because it was loaded before they were set. It judges only the
// numbers and switches that the module shows.
func unappliedOptions(p *prove.Round, module, options string) (found []string) {
	for option := range strings.FieldsSeq(options) {
		name, value, _ := strings.Cut(option, "=")
		shown, _ := p.Host.ReadFile(path.Join("/sys/module", module, "parameters", path.Base(name)))
		want, wantErr := number(value)
		now, nowErr := number(strings.TrimSpace(string(shown)))
		// A module may round a size up, and may take zero or less as leave to choose.
		rounded, chosen := now > want && now < 2*want, want < 0 || want == 0 && now > 1
		if wantErr == nil && nowErr == nil && now != want && !rounded && !chosen {
			found = append(found, fmt.Sprintf("%s has %s=%s, not %s", module, name, bytes.TrimSpace(shown), value))
		}
	}
	return found
}

// number parses the value of a parameter. The kernel shows a switch as Y or N.
func number(value string) (int64, error) {
	return strconv.ParseInt(strings.NewReplacer("Y", "1", "y", "1", "N", "0", "n", "0").Replace(value), 0, 64)
}
