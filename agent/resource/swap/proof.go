package swap

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_SWAP, Covers: []string{"swap"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return s.Pool.GetSwap() != nil },
}}

// observe checks the active swap areas. Their size excludes the header page (swapon(8)).
func observe(p *prove.Round) prove.Verdict {
	want := p.State.Pool.GetSwap()
	at := cmp.Or(want.GetPath(), "/swapfile")
	expected := fmt.Sprintf("%d MiB in %s", want.GetSizeMib(), at)
	if want.GetSizeMib() == 0 {
		expected = "no swap"
	}
	if p.State.Machine.GetSharedKernel() {
		return prove.SharedKernel(expected)
	}
	content, err := p.Host.ReadFile("/proc/swaps")
	if err != nil {
		return prove.Unprovable(expected, "the kernel does not list its swap areas", "use a kernel with swap")
	}
	const header = 64 // KiB: the largest page
	var found []string
	asDesired := want.GetSizeMib() == 0
	for i, line := range strings.Split(strings.TrimSpace(string(content)), "\n") {
		fields := strings.Fields(line)
		if i == 0 || len(fields) < 3 {
			continue
		}
		kib, _ := strconv.ParseUint(fields[2], 10, 64)
		size := uint64(want.GetSizeMib()) << 10
		sizeMatches := kib <= size && kib+header >= size
		isWantedFile := fields[0] == at && sizeMatches
		asDesired = want.GetSizeMib() > 0 && (asDesired || isWantedFile)
		found = append(found, fmt.Sprintf("%d MiB in %s", (kib+header)>>10, fields[0]))
	}
	if !asDesired {
		return prove.Failed(expected, cmp.Or(strings.Join(found, ", "), "no swap"), prove.Repairs)
	}
	return prove.Proven(expected, expected)
}
