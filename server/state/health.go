package state

import (
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const checkPrefix = "check."

// IsCheck reports whether an assumption is one of a pool's checks.
func IsCheck(assumption string) bool { return strings.HasPrefix(assumption, checkPrefix) }

// CheckAssumption returns the assumption name under which a check's result is stored.
func CheckAssumption(c *provisionrv1.Check) string { return checkPrefix + c.GetName() }

// ChecksOf returns the checks that a machine must pass to serve: those of its last proven generation. A newer generation's checks may
// depend on its other changes, so they only decide whether that generation is proven.
func (s *Snapshot) ChecksOf(p *provisionrv1.Pool, m *provisionrv1.Machine) []*provisionrv1.Check {
	if Served(m) {
		p = s.PoolAt(p, m.GetStatus().GetProvenGeneration())
	}
	return p.GetSpec().GetChecks()
}
