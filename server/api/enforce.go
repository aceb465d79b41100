package api

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/fold"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api/fanout"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

const (
	// lossesTimeout limits the wait for machines to say what enforcing costs them.
	lossesTimeout = 20 * time.Second
	// maxSentences bounds the losses or notes of one machine, and maxSentence each in bytes.
	maxSentences = 256
	maxSentence  = 1024
	// maxEnforcingLosses bounds those of one pool. Further ones are only counted.
	maxEnforcingLosses = 1000
	// levelAdoption is that of the first agents that tell their losses, and can leave.
	levelAdoption = 7
)

// sentences bounds what a machine says.
func sentences(said []string) (out []string) {
	for _, s := range said[:min(len(said), maxSentences)] {
		out = append(out, text.Head(s, maxSentence))
	}
	return out
}

// EnforceMachine ends the audit mode that a machine was adopted in. The agent holds that mode, so the state does not change.
func (s *machineService) EnforceMachine(ctx context.Context, req *provisionrv1.EnforceMachineRequest) (*provisionrv1.EnforceMachineResponse, error) {
	m, err := s.adopted(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	slot, pool := m.GetSpec().GetSlot(), m.GetSpec().GetPool()
	p := s.State.Read().Pool(pool)
	if p.GetSpec().GetMode() == "audit" {
		return nil, errs.New(errs.Conflict, "cannot enforce %s: its pool is in audit mode", slot).WithHint("apply pool %s with mode: enforce", pool)
	}
	if newest := p.GetMetadata().GetGeneration(); findings.Audits(m.GetStatus().GetFailure()) && state.Wanted(p, m) < newest {
		return nil, errs.New(errs.Unavailable, "cannot enforce %s yet: generation %d of its pool has not reached it", slot, newest).
			WithHint("try again; `provisionr rollout status %s` shows what the change waits for", pool)
	}
	ctx, cancel := context.WithTimeout(ctx, lossesTimeout)
	defer cancel()
	ask := &agentv1.Enforce{DryRun: req.DryRun, AcceptedLosses: req.AcceptedLosses}
	answer, err := s.Agents.Ask(ctx, m.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_Enforce{Enforce: ask}})
	if err != nil {
		return nil, errs.New(errs.KindOf(err), "cannot enforce %s: %w", slot, err).WithHint("`provisionr machine enforce %s` asks the machine again", slot)
	}
	return &provisionrv1.EnforceMachineResponse{Losses: sentences(answer.GetPreview().GetLosses())}, nil
}

// askProvidersAndMachines is plan.Request.Ask. It includes what adopted machines lose when their pool leaves audit mode, so an
// approval covers exactly that.
func (s *manifestService) askProvidersAndMachines(ctx context.Context, p *plan.Plan) error {
	rejected := s.desk.Check(ctx, p)
	ctx, cancel := context.WithTimeout(ctx, lossesTimeout)
	defer cancel()
	for _, c := range p.Changes {
		if c.Kind == "Pool" && p.Before.Pool(c.Name).GetSpec().GetMode() == "audit" && p.After.Pool(c.Name).GetSpec().GetMode() != "audit" {
			c.Losses = append(c.Losses, s.enforcingLosses(ctx, p.After, c.Name)...)
		}
	}
	return rejected
}

// enforcingLosses asks all adopted machines of a pool, not a sample: each has a history of its own.
func (s *manifestService) enforcingLosses(ctx context.Context, after *state.Snapshot, pool string) (lines []string) {
	machines := slices.DeleteFunc(plan.Machines(after, after.Pool(pool)), func(p *provisionrv1.MachinePlan) bool {
		m := after.Machine(p.Id)
		return !isStatic(after, m) || !m.GetStatus().GetSessionSeen() || !state.Living(m)
	})
	var room atomic.Int64
	room.Store(maxPreviews)
	fanout.Each(machines, func(p *provisionrv1.MachinePlan) {
		const unknown = "ports and logins may be cut off; which ones is unknown, because "
		switch {
		case auth.FromContext(ctx).RoleOn(pool) < provisionrv1.Role_ROLE_OPERATOR:
			p.Losses = []string{unknown + "asking needs the role operator"}
		case predatesAdoption(after.Machine(p.Id)):
			p.Losses = []string{unknown + "the agent is too old: run `" + feature.UpgradeCommand(pool) + "`"}
		case p.Error == "": // Otherwise it is deleted or replaced.
			if s.preview(ctx, after, p, &room, false); p.Error != "" {
				p.Losses = []string{unknown + "the agent does not answer"}
			}
		}
	})
	var order []string
	slots := map[string][]string{}
	for _, p := range machines {
		for _, loss := range p.Losses {
			if slots[loss] == nil {
				order = append(order, loss)
			}
			slots[loss] = append(slots[loss], p.Machine)
		}
	}
	for i, loss := range order {
		if i == maxEnforcingLosses {
			return append(lines, fmt.Sprintf("%d more losses: see `provisionr plan --machines`", len(order)-i))
		}
		lines = append(lines, "on "+fold.Names(slots[loss])+", "+loss)
	}
	return lines
}

func predatesAdoption(m *provisionrv1.Machine) bool {
	reported := m.GetStatus().GetAgent()
	return reported != nil && reported.GetLevel() < levelAdoption
}
