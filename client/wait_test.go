package client

import (
	"path"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	reached  = provisionrv1.WaitResult_WAIT_RESULT_REACHED
	timedOut = provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT
)

func TestWaitContinuesWithTheSameChangeOnAnotherServer(t *testing.T) {
	// The first server answers the initial call, which identifies the change, and fails all later calls.
	stopping := func(_ any, stream grpc.ServerStream) error {
		var req provisionrv1.WaitRequest
		if _ = stream.RecvMsg(&req); req.Timeout != nil || req.Uid != "" {
			return errs.New(errs.Canceled, "stopping")
		}
		return stream.SendMsg(&provisionrv1.WaitResponse{Result: timedOut, Uid: "u", Generation: 7})
	}
	// The second server echoes the UID and generation that the client asks for.
	healthy := func(_ any, stream grpc.ServerStream) error {
		var req provisionrv1.WaitRequest
		_ = stream.RecvMsg(&req)
		return stream.SendMsg(&provisionrv1.WaitResponse{Result: reached, Uid: req.Uid, Generation: req.Generation})
	}
	c := connect(t, stopping, healthy)
	c.current.Store(2) // This channel omits the healthy server, which could otherwise connect first.
	got, err := c.Wait(t.Context(), &provisionrv1.WaitRequest{Pool: "web"})
	if want := (&provisionrv1.WaitResponse{Result: reached, Uid: "u", Generation: 7}); !proto.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// olderServer is a fake server that does not implement Pools.Wait. It serves one pool, its rollout and its only machine.
type olderServer struct {
	pool    *provisionrv1.Pool
	rollout *provisionrv1.RolloutStatus
	machine *provisionrv1.MachineStatus
}

func (s olderServer) serve(_ any, stream grpc.ServerStream) error {
	switch method, _ := grpc.MethodFromServerStream(stream); path.Base(method) {
	case "GetPool":
		return stream.SendMsg(s.pool)
	case "GetRollout":
		return stream.SendMsg(s.rollout)
	case "ListMachines":
		return stream.SendMsg(&provisionrv1.ListMachinesResponse{Machines: []*provisionrv1.Machine{{Status: s.machine}}})
	case "ListProofs":
		return stream.SendMsg(&provisionrv1.ListProofsResponse{})
	}
	return errs.New(errs.Unsupported, "unknown method")
}

// An older server can report a pool as "ready" while a change is unfinished, so Wait must also check the rollout and the machines.
func TestWaitDistrustsAnOlderServersReadyPool(t *testing.T) {
	for name, test := range map[string]struct {
		change func(olderServer)
		want   provisionrv1.WaitResult
	}{
		"done":          {func(olderServer) {}, reached},
		"behind":        {func(s olderServer) { s.machine.ProvenGeneration = 1 }, timedOut},
		"rebooting":     {func(s olderServer) { s.machine.Reboot = &provisionrv1.Reboot{} }, timedOut},
		"shrinking":     {func(s olderServer) { s.pool.Status.Machines = 2 }, timedOut},
		"halted":        {func(s olderServer) { s.rollout.State = "halted" }, provisionrv1.WaitResult_WAIT_RESULT_HALTED},
		"created again": {func(s olderServer) { s.pool.Metadata.Uid = "other" }, provisionrv1.WaitResult_WAIT_RESULT_DELETED},
	} {
		s := olderServer{
			pool: &provisionrv1.Pool{
				Metadata: &provisionrv1.Metadata{Uid: "u", Generation: 2},
				Spec:     &provisionrv1.PoolSpec{Size: 1},
				Status:   &provisionrv1.PoolStatus{State: "ready", Machines: 1},
			},
			rollout: &provisionrv1.RolloutStatus{Generation: 2, Settled: 2},
			machine: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, ProvenGeneration: 2},
		}
		test.change(s)
		got, err := connect(t, s.serve).Wait(t.Context(), &provisionrv1.WaitRequest{Pool: "web", Uid: "u", Timeout: durationpb.New(0)})
		if got.GetResult() != test.want {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, test.want)
		}
	}
}

func TestWaitOutlastsAMachineThatIsStillStarting(t *testing.T) {
	begin := time.Unix(0, 0)
	r := &provisionrv1.RolloutStatus{Machines: []*provisionrv1.RolloutMachine{
		{Machine: "web-1", State: "turn", Deadline: timestamppb.New(begin.Add(20 * time.Minute))},
		{Machine: "web-2", State: "failing"},
	}}
	minutes := 0
	for minutes < 60 && !isStalled(r, begin, begin.Add(time.Duration(minutes)*time.Minute)) {
		minutes++
	}
	if minutes != 20 {
		t.Errorf("the wait gives up after %d minutes, want 20", minutes)
	}
}
