package prove

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/vitals"
)

// services proves that the pool's services are as desired and stay up. Of several failures it reports the gravest.
func (p *Prover) services(ctx context.Context, s *desired.State, run outcomes) verdict {
	v := resources(run, "services", "service", "daemon")
	last, err := run()
	if err != nil {
		return v
	}
	// Finding the cause of a failure may take longer than the other proofs have. The monitor sets its own limit.
	ctx, monitor := context.WithoutCancel(ctx), s.Monitor(p.host)
	for _, want := range s.Pool.GetServices() {
		if !vitals.Followed(want) {
			continue
		}
		status, err := monitor.Look(ctx, want.GetName())
		if err != nil && v.failure == nil {
			return unprovable(v.expected, firstLine(err.Error()), "see whether systemd answers on the machine")
		}
		resource := "service/" + want.GetName()
		if status.Failure == nil || status.Unstarted && !reached(last, resource) {
			continue
		}
		// A change that waits for its turn has no failure. It will be excused, and must not take a failure with it.
		if v.failure == nil && !failing(last, "service") || vitals.Graver(status.Failure.Kind, v.failure.GetKind()) {
			v = failedWith(v.expected, status.Failure.Of(resource))
		}
	}
	return v
}

// reached reports whether a run has dealt with a resource, instead of predating or deferring it.
func reached(run *converge.Run, resource string) bool {
	return slices.ContainsFunc(run.Outcomes, func(o converge.Outcome) bool { return o.Resource == resource && !o.Waits() })
}
