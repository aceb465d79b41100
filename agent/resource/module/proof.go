package module

import (
	"bytes"
	"path"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_MODULES, Covers: []string{"module"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return len(s.Pool.GetModules()) > 0 },
}}

// observe checks that the pool's kernel modules are loaded or built in, and that modules marked absent are unloaded unless they are in
// use. The kernel treats hyphens and underscores in names as the same.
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
	var wrong, stillLoaded []string
	for _, m := range p.State.Pool.GetModules() {
		idle, loaded := removable[canonical(m.Name)]
		shown, _ := p.Glob("sys/module/" + canonical(m.Name))
		switch loaded = loaded || len(shown) > 0; {
		case m.Absent && idle:
			wrong = append(wrong, m.Name+" is loaded")
		case m.Absent && loaded:
			stillLoaded = append(stillLoaded, m.Name)
		case !m.Absent && !loaded:
			wrong = append(wrong, m.Name+" is not loaded")
		}
	}
	return prove.Mismatch(expected, wrong, prove.Repairs).Noting("still loaded, because in use or built in", stillLoaded)
}
