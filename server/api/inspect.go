package api

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api/fanout"
	"github.com/provisionr/provisionr/server/machine/session"
)

const (
	// inspectTimeout bounds the wait for an agent's response. It is short because agents answer these queries from memory.
	inspectTimeout = 5 * time.Second
	// maxClocks bounds the machines whose clocks one call measures.
	maxClocks = 64
)

// ListResources queries a machine's agent for the status of the resources that it manages, such as packages, files and services.
func (s *machineService) ListResources(ctx context.Context, req *provisionrv1.GetMachineRequest) (*provisionrv1.ListResourcesResponse, error) {
	m, err := s.find(ctx, req.Consistency, req.Name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	ask := &agentv1.Ask{Kind: &agentv1.Ask_ListResources{ListResources: &agentv1.ListResources{}}}
	answer, err := s.Agents.Ask(ctx, m.GetMetadata().GetName(), ask)
	if slot := m.GetSpec().GetSlot(); err != nil {
		return nil, errs.New(errs.KindOf(err), "cannot list the resources of %s: %w", slot, err).WithHint("see `provisionr why %s`", slot)
	}
	resp := &provisionrv1.ListResourcesResponse{}
	for _, r := range answer.GetResources().GetResources() {
		status := &provisionrv1.ResourceStatus{Resource: r.GetResource(), At: r.GetAt(), Drift: r.GetDrift(), Differs: r.GetAudit(), Error: r.GetError()}
		// A diff reveals a file's contents from before it was managed. Show it only to operators, who could also read files by running
		// commands.
		if auth.FromContext(ctx).RoleOn(m.GetSpec().GetPool()) >= provisionrv1.Role_ROLE_OPERATOR {
			status.Diff = r.GetDiff()
		}
		resp.Resources = append(resp.Resources, status)
	}
	return resp, nil
}

func (s *machineService) GetMachineUsage(ctx context.Context, req *provisionrv1.GetMachineRequest) (*provisionrv1.MachineUsage, error) {
	m, err := s.find(ctx, req.Consistency, req.Name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	answer, err := s.Agents.Ask(ctx, m.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_Measure{Measure: &agentv1.Measure{Activity: true}}})
	if slot := m.GetSpec().GetSlot(); err != nil {
		return nil, errs.New(errs.KindOf(err), "cannot measure %s: %w", slot, err).WithHint("see `provisionr why %s`", slot)
	}
	return session.Usage(answer.GetMeasurement()), nil
}

func (s *poolService) MeasureClocks(ctx context.Context, req *provisionrv1.MeasureClocksRequest) (*provisionrv1.MeasureClocksResponse, error) {
	snapshot := s.State.Read() // A measurement needs no leader.
	if snapshot.Pool(req.Pool) == nil {
		return nil, notFound("pool", req.Pool)
	}
	machines := livingMachines(snapshot, req.Pool)
	machines = machines[:min(len(machines), maxClocks)]
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	clocks := make([]*provisionrv1.ClockOffset, len(machines))
	fanout.Each(machines, func(m *provisionrv1.Machine) { clocks[slices.Index(machines, m)] = s.measureClock(ctx, m) })
	return &provisionrv1.MeasureClocksResponse{Clocks: slices.DeleteFunc(clocks, func(c *provisionrv1.ClockOffset) bool { return c == nil })}, nil
}

// measureClock compares a machine's time with the middle of the round trip (RFC 5905 section 8). It returns nil if the agent does not
// report a valid time.
func (s *poolService) measureClock(ctx context.Context, m *provisionrv1.Machine) *provisionrv1.ClockOffset {
	sent := time.Now()
	answer, err := s.Agents.Ask(ctx, m.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_Measure{Measure: &agentv1.Measure{}}})
	halfRoundTrip := time.Since(sent) / 2
	machineTime := answer.GetMeasurement().GetTime()
	if err != nil || !machineTime.IsValid() {
		return nil
	}
	offset := machineTime.AsTime().Sub(sent.Add(halfRoundTrip))
	return &provisionrv1.ClockOffset{
		Machine: m.GetSpec().GetSlot(), Offset: durationpb.New(offset), Uncertainty: durationpb.New(halfRoundTrip),
	}
}
