package prove

import (
	"context"
	"net/netip"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// warnOfUpstreams adds a warning to v, the result of verifying the machine's own DNS name, if none of the upstream DNS servers
// responds. Upstreams resolve the names outside the cluster. The warning goes into v.Failure, but v stays proven, because the cluster's
// own names resolve without them. A result that is not proven is returned unchanged.
func (p *Prover) warnOfUpstreams(ctx context.Context, v Verdict) Verdict {
	if p.SilentUpstreams == nil || v.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	var silent []netip.Addr
	for _, server := range p.SilentUpstreams(ctx) {
		silent = append(silent, server.Addr())
	}
	if len(silent) > 0 {
		v.Failure = &agentv1.Failure{
			Kind: agentv1.FailureKind_FAILURE_KIND_STEP, Subject: "resolver/system",
			Cause: "no upstream DNS server answers: " + JoinAddrs(silent),
			Next:  "the cluster's names still resolve, but other names do not until one of these servers is back",
		}
	}
	return v
}
