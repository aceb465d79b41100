package api

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/api/fanout"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/state"
)

type machineService struct {
	provisionrv1.UnimplementedMachineServiceServer
	*base
}

func (s *machineService) ListMachines(ctx context.Context, req *provisionrv1.ListMachinesRequest) (*provisionrv1.ListMachinesResponse, error) {
	snapshot, err := s.poll(ctx, req.Consistency, s.machines, req.Index, req.Wait)
	if err != nil {
		return nil, err
	}
	resp := &provisionrv1.ListMachinesResponse{Version: snapshot.Version()}
	caller := auth.FromContext(ctx)
	q, _ := call.QueryOf(req)
	seek, seeks := q.Seek((*provisionrv1.Machine)(nil).ProtoReflect().Descriptor())
	machines := snapshot.Machines()
	if seeks {
		machines = snapshot.MachinesFrom(seek.After)
	} else if req.Pool != "" {
		machines = snapshot.MachinesOf(req.Pool)
	}
	for m := range machines {
		gone := m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE
		if gone && !req.Gone || req.Pool != "" && m.GetSpec().GetPool() != req.Pool {
			continue
		}
		m = snapshot.Shown(m)
		resp.Machines = append(resp.Machines, m)
		// Access control will remove what the caller may not see, so that does not fill the page.
		if seeks && caller.RoleOn(m.GetSpec().GetPool()) >= provisionrv1.Role_ROLE_VIEWER && seek.Enough(m.GetMetadata().GetName(), m) {
			break
		}
	}
	return resp, nil
}

func (s *machineService) GetMachine(ctx context.Context, req *provisionrv1.GetMachineRequest) (*provisionrv1.Machine, error) {
	return s.find(ctx, req.Consistency, req.Name)
}

// find looks a machine up by its id, slot name or FQDN.
func (s *machineService) find(ctx context.Context, c provisionrv1.Consistency, name string) (*provisionrv1.Machine, error) {
	snapshot, err := s.read(ctx, c)
	if err != nil {
		return nil, err
	}
	if m := snapshot.MachineNamed(name); m != nil {
		return snapshot.Shown(m), nil
	}
	return nil, notFound("machine", name)
}

func (s *machineService) DeleteMachine(ctx context.Context, req *provisionrv1.DeleteMachineRequest) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if snapshot.UnknownInstance(req.Name) != nil {
		return s.written(ctx, req.RequestId, deleteObject("machines", req.Name))
	}
	// Commit the id, because the name could pass to a replacement in the meantime.
	m, err := s.find(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, req.Name)
	if err != nil {
		return nil, err
	}
	return s.written(ctx, req.RequestId, deleteObject("machines", m.GetMetadata().GetName()))
}

// maxConsole bounds what GetConsole answers, in bytes.
const maxConsole = 64 << 10

func (s *machineService) GetConsole(ctx context.Context, req *provisionrv1.GetConsoleRequest) (*provisionrv1.GetConsoleResponse, error) {
	m, err := s.find(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, req.Name)
	if err != nil {
		return nil, err
	}
	text, err := s.Consoles.Console(ctx, m)
	if err != nil {
		// A machine that could not boot is often gone from its provider, but its evidence was kept.
		kept := m.GetStatus().GetEvidence().GetConsole()
		if kept == "" {
			return nil, err
		}
		text = kept
	}
	return &provisionrv1.GetConsoleResponse{Console: validTail(text, maxConsole)}, nil
}

func (s *machineService) ExplainMachine(ctx context.Context, req *provisionrv1.GetMachineRequest) (*provisionrv1.MachineExplanation, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	m := snapshot.MachineNamed(req.Name)
	if m == nil {
		return nil, notFound("machine", req.Name)
	}
	return why.Machine(snapshot, m, time.Now()), nil
}

// selected is [fanout.Select] for a request, which has either a selector or several.
func (s *machineService) selected(
	ctx context.Context, selector string, selectors []string, wanted func(*state.Snapshot, *provisionrv1.Machine) bool,
) (*fanout.Targets, error) {
	if (selector == "") == (len(selectors) == 0) {
		return nil, errs.New(errs.Invalid, "cannot select machines: give either selector or selectors")
	}
	if selector != "" {
		selectors = []string{selector}
	}
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	return fanout.Select(snapshot, selectors, wanted)
}
