package api

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/state"
)

const (
	defaultPreviewTimeout = 30 * time.Second
	maxPreviewTimeout     = 10 * time.Minute
	// maxResources limits the resources listed for one machine, and maxDiff each of their texts in bytes.
	maxResources = 1000
	maxDiff      = 4 << 10
	// maxPreviews limits all texts of one response, in bytes. Further resources are only counted.
	maxPreviews = 16 << 20
	// maxMissing limits the machines that are listed although they do not exist yet.
	maxMissing = 100
)

// PlanMachines asks machines how they differ from their desired state, either the current one or the one after Apply.
func (s *manifestService) PlanMachines(ctx context.Context, req *provisionrv1.PlanMachinesRequest) (*provisionrv1.PlanMachinesResponse, error) {
	timeout, err := bounded("timeout", req.Timeout, defaultPreviewTimeout, maxPreviewTimeout)
	if err != nil {
		return nil, err
	}
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	after := snapshot
	if len(req.Objects) > 0 {
		if after, err = s.future(ctx, snapshot, req.Objects); err != nil {
			return nil, err
		}
	}
	pools, err := previewed(after, req)
	if err != nil {
		return nil, err
	}
	resp := &provisionrv1.PlanMachinesResponse{Version: snapshot.Version()}
	plans := map[string]*provisionrv1.MachinePlan{}
	var asked []*provisionrv1.Machine
	var room atomic.Int64
	room.Store(maxPreviews)
	for _, pool := range pools {
		for _, t := range targets(after, pool) {
			resp.Machines = append(resp.Machines, t.plan)
			if t.plan.Error == "" {
				plans[t.plan.Id] = t.plan
				asked = append(asked, t.machine)
			}
		}
	}
	fanOut(asked, func(m *provisionrv1.Machine) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		s.preview(ctx, after, plans[m.GetMetadata().GetName()], &room)
	})
	return resp, ctx.Err()
}

// future returns the state after applying the objects. It needs the role operator, because a diff can reveal any file on a machine.
func (s *manifestService) future(ctx context.Context, snapshot *state.Snapshot, objects []*provisionrv1.Object) (*state.Snapshot, error) {
	caller := auth.CallerOf(ctx)
	if withinGrants(ctx, snapshot, objects) != nil {
		return nil, errs.New(errs.Denied, "cannot compare machines with a manifest: it needs the role operator").
			WithHint("viewers can run it without a manifest, to compare machines with their current desired state")
	}
	if _, err := admit(ctx, snapshot, objects); err != nil {
		return nil, err
	}
	return s.Future(caller, applyObjects(snapshot, objects))
}

// previewed returns the pools that a request covers.
func previewed(after *state.Snapshot, req *provisionrv1.PlanMachinesRequest) ([]*provisionrv1.Pool, error) {
	if req.Pool != "" {
		pool := after.Pool(req.Pool)
		if pool == nil {
			return nil, notFound("pool", req.Pool)
		}
		return []*provisionrv1.Pool{pool}, nil
	}
	var pools []*provisionrv1.Pool
	for _, o := range req.Objects {
		if p := o.GetPool(); p != nil {
			pools = append(pools, after.Pool(p.GetMetadata().GetName()))
		}
	}
	if len(pools) == 0 {
		return slices.Collect(after.Pools()), nil
	}
	return pools, nil
}

// target is a machine of a plan; one with an error is not asked.
type target struct {
	plan    *provisionrv1.MachinePlan
	machine *provisionrv1.Machine
}

// targets are the machines that a pool has or would have, by index.
func targets(after *state.Snapshot, pool *provisionrv1.Pool) []target {
	name := pool.GetMetadata().GetName()
	var out []target
	have := map[uint32]bool{}
	for m := range after.MachinesOf(name) {
		p := &provisionrv1.MachinePlan{Machine: m.GetSpec().GetSlot(), Id: m.GetMetadata().GetName()}
		switch m.GetStatus().GetPhase() {
		case provisionrv1.Phase_PHASE_GONE:
			continue
		case provisionrv1.Phase_PHASE_TERMINATING, provisionrv1.Phase_PHASE_DRAINING:
			p.Error = "it is being deleted"
		}
		have[m.GetSpec().GetIndex()] = true
		switch why := state.Outdated(pool, m); {
		case p.Error != "":
		case !state.Stays(pool, m.GetSpec().GetIndex()) || pool.GetMetadata().GetDeleted() != nil:
			p.Error = "it would be deleted"
		case why != "":
			p.Error = "it would be replaced: " + why
		case !living(m):
			p.Error = "it has not been launched yet"
		}
		out = append(out, target{p, m})
	}
	missing := 0
	for index := range state.FinalNumbers(pool) {
		switch {
		case have[index]:
		case missing < maxMissing:
			missing++
			out = append(out, target{plan: &provisionrv1.MachinePlan{
				Machine: fmt.Sprintf("%s-%d", name, index), Error: "it does not exist yet: it would be created",
			}})
		default:
			missing++
		}
	}
	if missing > maxMissing {
		out[len(out)-1].plan.Error += fmt.Sprintf(", along with %d more in the pool", missing-maxMissing)
	}
	return out
}

// preview asks one machine and completes its plan. room is the space left in the response, in bytes.
func (s *manifestService) preview(ctx context.Context, after *state.Snapshot, p *provisionrv1.MachinePlan, room *atomic.Int64) {
	wanted, err := s.Preview(after, p.Id)
	var answer *agentv1.Answer
	if err == nil {
		answer, err = s.Agents.Ask(ctx, p.Id, &agentv1.Ask{Kind: &agentv1.Ask_Preview{Preview: wanted}})
	}
	if err != nil {
		p.Error = withHint(err)
		return
	}
	p.Checked = answer.GetPreview().GetChecked()
	p.Resources = resourcePlans(answer.GetPreview().GetDifferences(), room)
}

// resourcePlans converts a machine's differences while there is room. The limit applies as answers arrive, because thousands could exhaust memory.
func resourcePlans(said []*agentv1.ResourceChange, room *atomic.Int64) (out []*provisionrv1.ResourcePlan) {
	for i, d := range said {
		r := &provisionrv1.ResourcePlan{
			Resource: validTail(d.GetResource(), maxDiff), Diff: validHead(d.GetDiff(), maxDiff), Error: validHead(d.GetError(), maxDiff),
			Interrupts: validHead(d.GetInterrupts(), maxDiff),
		}
		if i == maxResources || room.Add(-int64(len(r.Resource)+len(r.Diff)+len(r.Error)+len(r.Interrupts))) < 0 {
			return append(out, &provisionrv1.ResourcePlan{Resource: fmt.Sprintf("and %d more: select a single pool to see more", len(said)-i)})
		}
		out = append(out, r)
	}
	return out
}

// withHint returns an error's message and hint.
func withHint(err error) string {
	if hint := errs.HintOf(err); hint != "" {
		return err.Error() + " (" + hint + ")"
	}
	return err.Error()
}
