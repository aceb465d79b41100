package hugepages

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_HUGEPAGES, Covers: []string{"hugepages"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return s.Pool.GetTransparentHugePages() != "" },
}}

// Observe proves that transparent huge pages are in one of the given modes.
func Observe(p *prove.Round, remedy string, modes ...string) prove.Verdict {
	expected := "transparent huge pages: " + strings.Join(modes, " or ")
	content, err := p.Host.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if err != nil {
		return prove.Unprovable(expected, "the kernel does not show the mode", "see whether /sys is mounted")
	}
	mode := prove.Between(string(content), "[", "]")
	if !slices.Contains(modes, mode) {
		return prove.Failed(expected, mode, remedy)
	}
	return prove.Proven(expected, mode)
}

func observe(p *prove.Round) prove.Verdict {
	return Observe(p, prove.Repairs, p.State.Pool.GetTransparentHugePages())
}
