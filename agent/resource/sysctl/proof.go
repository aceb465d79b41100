package sysctl

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/sysctlconf"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_SYSCTL, Covers: []string{"sysctl"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return len(s.Pool.GetSysctl()) > 0 },
}}

// observe checks that the running kernel's parameters below /proc/sys have the desired values, and will have them after a boot.
func observe(p *prove.Round) prove.Verdict {
	const expected = "sysctl as desired"
	wanted := p.State.Pool.GetSysctl()
	var wrong []string
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		name := sysctlconf.Path(key)
		if p.State.Machine.GetSharedKernel() && !strings.HasPrefix(name, "net/") {
			return prove.SharedKernel(expected)
		}
		paths, err := p.Glob("proc/sys/" + name)
		// A pattern may be meant for interfaces that do not exist yet.
		isPattern := strings.ContainsAny(name, "*?[")
		if err != nil || (len(paths) == 0 && !isPattern) {
			wrong = append(wrong, key+" is not a parameter of this kernel")
			continue
		}
		for _, at := range paths {
			// An explicitly named parameter is excluded from patterns (sysctl.d(5)).
			if exact := strings.TrimPrefix(at, "proc/sys/"); exact != name && isNamedExactly(wanted, exact) {
				continue
			}
			content, err := p.Host.ReadFile("/" + at)
			if now := strings.Join(strings.Fields(string(content)), " "); err != nil || !sameValue(now, wanted[key]) {
				wrong = append(wrong, fmt.Sprintf("%s is %q, not %q", strings.ReplaceAll(strings.TrimPrefix(at, "proc/sys/"), "/", "."), now, wanted[key]))
			}
		}
	}
	if len(wrong) > 0 {
		return prove.Mismatch(expected, wrong, prove.Repairs)
	}
	return prove.Mismatch(expected, overriddenAtBoot(p), "remove that line: services start with its value before the agent corrects it")
}

// overriddenAtBoot describes each parameter to which a file that sorts after the agent's gives another value.
func overriddenAtBoot(p *prove.Round) (found []string) {
	wanted, atBoot := p.State.Pool.GetSysctl(), sysctlconf.AtBoot(p.Host)
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		winner := atBoot[sysctlconf.Path(key)]
		if path.Base(winner.File) > path.Base(sysctlconf.AgentFile) && !sameValue(winner.Value, wanted[key]) {
			found = append(found, fmt.Sprintf("%s sets %s to %q at boot", winner.File, key, winner.Value))
		}
	}
	return found
}

func isNamedExactly(wanted map[string]string, at string) bool {
	for key := range wanted {
		if sysctlconf.Path(key) == at {
			return true
		}
	}
	return false
}
