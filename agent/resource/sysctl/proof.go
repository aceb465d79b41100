package sysctl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_SYSCTL, Covers: []string{"sysctl"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return len(s.Pool.GetSysctl()) > 0 },
}}

// observe checks that the running kernel's parameters below /proc/sys have the desired values.
func observe(p *prove.Round) prove.Verdict {
	const expected = "sysctl as desired"
	wanted := p.State.Pool.GetSysctl()
	var wrong []string
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		name := belowProcSys(key)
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
	return prove.Mismatch(expected, wrong, prove.Repairs)
}

func isNamedExactly(wanted map[string]string, at string) bool {
	for key := range wanted {
		if belowProcSys(key) == at {
			return true
		}
	}
	return false
}

// belowProcSys converts a name to its path below /proc/sys. If the first separator is a dot, dots and slashes are swapped (sysctl.d(5)).
func belowProcSys(key string) string {
	if i := strings.IndexAny(key, "./"); i >= 0 && key[i] == '/' {
		return key
	}
	return strings.NewReplacer(".", "/", "/", ".").Replace(key)
}
