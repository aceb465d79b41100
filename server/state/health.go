package state

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// CheckAssumption returns the assumption name under which a check's result is stored.
func CheckAssumption(c *provisionrv1.Check) string { return "check." + c.GetName() }

// ChecksOf returns the checks that a machine must pass to serve: those of its last proven generation. A newer generation's checks may
// depend on its other changes, so they only decide whether that generation is proven.
func (s *Snapshot) ChecksOf(p *provisionrv1.Pool, m *provisionrv1.Machine) []*provisionrv1.Check {
	if Served(m) {
		p = s.PoolAt(p, m.GetStatus().GetProvenGeneration())
	}
	return p.GetSpec().GetChecks()
}

// CheckFault describes the failure of a pool-wide check that passes on holds machines. It returns "" if the check is satisfied or is a
// per-machine check.
func CheckFault(name, on string, holds int) string {
	switch {
	case on == "any" && holds == 0:
		return fmt.Sprintf("check %s holds on 0 machines, wanted at least one", name)
	case on == "one" && holds != 1:
		return fmt.Sprintf("check %s holds on %d machines, wanted exactly one", name, holds)
	}
	return ""
}

// PoolHealth describes a failing pool-wide check in one sentence, or returns "". Such a check must pass on any machine or on exactly
// one, so its failure is no single machine's fault. Results come from the ready machines' latest proofs, which begin with yes or no. A
// check is ignored until all of them have it.
func PoolHealth(s *Snapshot, p *provisionrv1.Pool) string {
	for _, c := range s.PoolAt(p, Wanted(p, nil)).GetSpec().GetChecks() {
		if c.GetOn() != "any" && c.GetOn() != "one" {
			continue
		}
		holds, asked := 0, true
		for m := range s.MachinesOf(p.GetMetadata().GetName()) {
			if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_READY {
				continue
			}
			asked = asked && slices.ContainsFunc(s.ChecksOf(p, m), func(o *provisionrv1.Check) bool { return proto.Equal(o, c) })
			if id := m.GetMetadata().GetName(); strings.HasPrefix(s.Proof(id, CheckAssumption(c), id).GetFound(), "yes") {
				holds++
			}
		}
		if why := CheckFault(c.GetName(), c.GetOn(), holds); asked && why != "" {
			return why
		}
	}
	return ""
}
