package cli_test

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
)

// PlanMachines returns plans for three machines: zk-1 would change, zk-2 is up to date, and zk-3 is disconnected. The pool "same" has
// only the up-to-date machine, and the pool "broken" has a machine whose check fails.
func (f *fakeServer) PlanMachines(_ context.Context, r *provisionrv1.PlanMachinesRequest) (*provisionrv1.PlanMachinesResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := &provisionrv1.PlanMachinesResponse{Version: f.version()}
	unchanged := &provisionrv1.MachinePlan{Machine: "zk-2", Id: "m-zk-2", Checked: 40}
	switch {
	case r.Pool == "same":
		out.Machines = append(out.Machines, unchanged)
	case r.Pool == "broken":
		out.Machines = append(out.Machines, &provisionrv1.MachinePlan{Machine: "zk-1", Checked: 1, Resources: []*provisionrv1.ResourcePlan{
			{Resource: "package", Error: "the database is locked"},
		}})
	case r.Pool != "" && f.pools[r.Pool] == nil:
		return nil, errs.New(errs.NotFound, "cannot find pool %q", r.Pool)
	default:
		diff := "-old\x1b[31m line\n+new line"
		if len(r.Objects) > 0 {
			diff = "+of the manifest"
		}
		out.Machines = append(out.Machines,
			&provisionrv1.MachinePlan{Machine: "zk-1", Id: "m-zk-1", Checked: 41, Resources: []*provisionrv1.ResourcePlan{{Resource: "file//etc/motd", Diff: diff}}},
			unchanged,
			&provisionrv1.MachinePlan{Machine: "zk-3", Error: "the agent is not connected"})
	}
	return out, nil
}

// UpgradeAgents streams one current and one upgraded agent. The selector "all" adds an agent that fails to reconnect, and a slot
// that is left out.
func (f *fakeServer) UpgradeAgents(r *provisionrv1.UpgradeAgentsRequest,
	stream grpc.ServerStreamingServer[provisionrv1.UpgradeAgentsResponse]) error {
	answers := []*provisionrv1.UpgradeAgentsResponse{
		{Machine: "zk-1", State: "current", Version: "v2"}, {Machine: "zk-2", State: "upgraded", Version: "v2"},
	}
	if r.Selector == "all" {
		if err := stream.SendHeader(metadata.Pairs("provisionr-left-out", "zk-4")); err != nil {
			return err
		}
		answers = append(answers, &provisionrv1.UpgradeAgentsResponse{Machine: "zk-3", State: "failed", Error: "not connected within " + r.Timeout.AsDuration().String()})
	}
	for _, a := range answers {
		if err := stream.Send(a); err != nil {
			return err
		}
	}
	return nil
}

// RebootMachine accepts only a request that has an ID and the reason "a new kernel", so that scripts can test a refusal too.
func (f *fakeServer) RebootMachine(_ context.Context, r *provisionrv1.RebootMachineRequest) (*provisionrv1.WriteResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Reason != "a new kernel" || r.RequestId == "" {
		return nil, errs.New(errs.Conflict, "cannot reboot %s now: 1 other machines of pool zk do not serve", r.Name).WithHint("wait until they are ready")
	}
	return &provisionrv1.WriteResponse{Version: f.version()}, nil
}
