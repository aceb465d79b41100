package api

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

// leaveTimeout limits the wait for a machine to end its current run and to restore its settings.
const leaveTimeout = 5 * time.Minute

// LeaveMachine deletes the machine's record only after the machine has its settings back, because that ends the agent's access.
func (s *machineService) LeaveMachine(ctx context.Context, req *provisionrv1.LeaveMachineRequest) (*provisionrv1.LeaveMachineResponse, error) {
	// By the time of a repeated request, the name may be that of the slot's next machine.
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if version, err := call.FirstResult(ctx, snapshot, req.RequestId); version != nil || err != nil {
		return &provisionrv1.LeaveMachineResponse{Version: version}, err
	}
	m, err := s.adopted(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	id, slot := m.GetMetadata().GetName(), m.GetSpec().GetSlot()
	// The state machine's refusal would come only after the machine has left.
	if err := state.RefuseIfProtected(snapshot.Pool(m.GetSpec().GetPool()), "let machine "+slot+" leave"); err != nil {
		return nil, err
	}
	if err := s.tryConditions(ctx, deleteObject("machines", id)); err != nil {
		return nil, err
	}
	// The machine goes on even if the caller does not wait.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	answer, err := s.Agents.Ask(ctx, id, &agentv1.Ask{Kind: &agentv1.Ask_Leave{Leave: &agentv1.Leave{}}})
	if err != nil {
		return nil, errs.New(errs.KindOf(err), "%s has not left: %w", slot, err).
			WithHint("try again, or run `sudo /usr/local/lib/provisionr/provisionr-agent leave` on it and then `provisionr delete machine %s`", slot)
	}
	version, err := s.write(ctx, req.RequestId, deleteObject("machines", id))
	if err != nil {
		return nil, errs.New(errs.KindOf(err), "%s has left, but still has its slot: %w", slot, err).WithHint("run `provisionr delete machine %s`", slot)
	}
	return &provisionrv1.LeaveMachineResponse{Notes: sentences(answer.GetLeft().GetNotes()), Version: version}, nil
}

// adopted finds a machine that was adopted, and whose agent can be asked to enforce or to leave.
func (s *machineService) adopted(ctx context.Context, name string) (*provisionrv1.Machine, error) {
	m, err := s.find(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, name)
	switch slot := m.GetSpec().GetSlot(); {
	case err != nil:
		return nil, err
	case !isStatic(s.State.Read(), m):
		return nil, errs.New(errs.Unsupported, "%s was not adopted: provider %s launched it", slot, m.GetSpec().GetProvider()).
			WithHint("this is only for machines of a static provider")
	case !m.GetStatus().GetSessionSeen():
		return nil, errs.New(errs.Conflict, "no machine has joined as %s", slot).WithHint("`provisionr describe machine %s` shows its state", slot)
	case predatesAdoption(m):
		return nil, errs.New(errs.Unsupported, "the agent of %s is too old for this", slot).
			WithHint("run `%s` first", feature.UpgradeCommand(m.GetSpec().GetPool()))
	}
	return m, nil
}

func isStatic(snapshot *state.Snapshot, m *provisionrv1.Machine) bool {
	return spec.ProviderKind(snapshot.Provider(m.GetSpec().GetProvider())) == "static"
}
