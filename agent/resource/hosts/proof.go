package hosts

import (
	"bytes"
	"context"
	"fmt"

	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{Name: agentv1.Proof_HOSTNAME, Covers: []string{"hosts"}, Judge: judge}}

// judge checks that the kernel has the expected host name, and that /etc/hostname and /etc/hosts are as desired. With keepHostname, any
// host name is accepted.
func judge(_ context.Context, p *prove.Round) prove.Verdict {
	name := p.State.Machine.GetName()
	now, err := p.Host.ReadFile("/proc/sys/kernel/hostname")
	if err != nil {
		return prove.Unprovable(name, fmt.Sprintf("cannot read the kernel's host name: %v", err), "see whether /proc is mounted")
	}
	if got := string(bytes.TrimSpace(now)); p.State.Pool.GetKeepHostname() {
		name = got
	} else if got != name {
		return prove.Failed(name, got, "check what sets the host name: "+prove.Repairs)
	}
	if v := p.Resources(name, "hosts"); v.State == agentv1.ProofState_PROOF_STATE_FAILED {
		return prove.Failed(name, v.Found, v.Remedy)
	}
	return prove.Proven(name, name)
}
