package cli_test

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// firstGenerationOutcomes simulates a race for the CLI's script tests: the CLI applies generation (version) 1 of a pool, and generation
// 2 already exists when the CLI first polls for the result. The CLI must still report the result of its own change. A script selects a
// case by the pool's name, and fakeServer.Wait returns the mapped result for generation 1.
var firstGenerationOutcomes = map[string]provisionrv1.WaitResult{
	"undone":    provisionrv1.WaitResult_WAIT_RESULT_ROLLED_BACK,
	"overtaken": provisionrv1.WaitResult_WAIT_RESULT_SUPERSEDED,
	"followed":  provisionrv1.WaitResult_WAIT_RESULT_REACHED,
}

// nginxFailure returns the failure of a slot on which nginx does not start because of a typo in its configuration.
func nginxFailure(slot string) *provisionrv1.SlotFailure {
	return &provisionrv1.SlotFailure{Slot: slot, Failure: &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_UNIT, Subject: "service/nginx.service", Cause: `unknown directive "lisen" in hello.conf:2`,
		Since: threeHoursAgo(), Evidence: []string{"nginx: \x1b[31mtest failed"},
		Next: "the agent retries", Command: "provisionr logs " + slot + " nginx",
	}}
}

// illStatus returns the status of a machine of the pool "ill". Machine 1 has a failed service, machine 2 has an unresponsive agent, and
// the others have an almost full disk.
func illStatus(index uint32) *provisionrv1.MachineStatus {
	switch index {
	case 1:
		return &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_DEGRADED, Failure: nginxFailure("ill-1").Failure}
	case 2:
		return &provisionrv1.MachineStatus{
			Phase: provisionrv1.Phase_PHASE_UNREACHABLE, StillServes: true,
			Failure: &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_SILENT, Subject: "agent", Cause: "the agent is silent"},
		}
	}
	return &provisionrv1.MachineStatus{
		Phase:    provisionrv1.Phase_PHASE_READY,
		Warnings: []*provisionrv1.Failure{{Kind: provisionrv1.FailureKind_FAILURE_KIND_DISK, Subject: "/data", Cause: "almost full"}},
		Facts: &provisionrv1.Facts{Filesystems: []*provisionrv1.DiskUsage{
			{Path: "/data", SizeBytes: 10 << 30, AvailableBytes: 512 << 20, Inodes: 1000, AvailableInodes: 600},
		}},
	}
}

// degradeProofs edits the proofs of the pool "ill" to match illStatus. It also marks the proofs by mute-1 as missing, which simulates a
// machine whose agent has just disconnected and that is still recorded as ready.
func degradeProofs(proofs []*provisionrv1.Proof) {
	for _, p := range proofs {
		switch {
		case p.Observer == "m-ill-2", p.Observer == "m-mute-1":
			p.State, p.Missing = 0, &provisionrv1.MissingProof{Reason: "the agent of ill-2 is not connected",
				Observed: threeHoursAgo(), Last: p.State}
		case p.Machine == "m-ill-1" && p.Assumption == "os":
			p.State, p.Failure = provisionrv1.ProofState_PROOF_STATE_FAILED, nginxFailure("ill-1").Failure
		}
	}
}

func (*fakeServer) GetMachineUsage(context.Context, *provisionrv1.GetMachineRequest) (*provisionrv1.MachineUsage, error) {
	busy := 0.25
	return &provisionrv1.MachineUsage{
		CpuBusy: &busy, Cpus: 2, MemoryBytes: 1 << 30, MemoryAvailableBytes: 768 << 20,
		Services: []*provisionrv1.ServiceState{{Unit: "zk.service", State: "active"}},
	}, nil
}
