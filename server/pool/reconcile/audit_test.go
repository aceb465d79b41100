package reconcile_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// TestPlansEqualWholePlans applies random changes and faults to two pools. The test harness compares every incremental plan with a full
// plan.
func TestPlansEqualWholePlans(t *testing.T) {
	seeds := uint64(60)
	if !depth.Full() {
		seeds = 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &world{cloud: &providertest.Cloud{Capabilities: provider.Capabilities{ManagedAddresses: true}}}
			reconciletest.Run(t, reconciletest.Config{
				Providers: map[string]provider.Provider{"local": w.cloud.Provider(reconciletest.ClusterID)}, Instances: w.instances,
				Tick: time.Second, Restart: 2 * time.Second, Loop: hashOtherPool,
			}, func(ctx context.Context, inner *reconciletest.World) {
				w.World = inner
				w.Start(ctx, nil)
				random := rand.New(rand.NewPCG(seed, 0))
				var capacity *provisionrv1.Spot
				if seed%2 == 1 {
					capacity = &provisionrv1.Spot{Fallback: true, ReturnAfter: durationpb.New(time.Minute)}
					w.refuseSpot()
					time.AfterFunc(30*time.Second, func() { w.cloud.SetFault(nil) }) // A change of a pool then ends the refusals.
				}
				w.Pool("web", 4, func(s *provisionrv1.PoolSpec) { s.Spot = capacity })
				w.Pool("db", 2)
				for range 40 {
					time.Sleep(time.Duration(random.IntN(20000)) * time.Millisecond)
					if w.disturb(random); t.Failed() {
						return
					}
				}
			})
		})
	}
}

// hashOtherPool makes the desired state of web depend on db: its agents cannot reach it while db-1 is not ready.
func hashOtherPool(c *reconcile.Config) {
	c.DesiredChanges = func(_, _ *state.Snapshot) (map[string]bool, bool) { return nil, true }
	c.DesiredHash = func(s *state.Snapshot, id string) string {
		if s.Machine(id).GetSpec().GetPool() == "web" && s.MachineNamed("db-1").GetStatus().GetPhase() != provisionrv1.Phase_PHASE_READY {
			return "without db-1"
		}
		return reconciletest.DesiredHash(s, id)
	}
}

// disturb applies one random change or fault to a pool or a machine. The state machine may refuse the change.
func (w *world) disturb(random *rand.Rand) {
	pool, oneInThree := []string{"web", "db"}[random.IntN(2)], random.IntN(3) == 0
	machines := w.Machines(pool)
	if len(machines) == 0 {
		return
	}
	m, other := machines[random.IntN(len(machines))], machines[random.IntN(len(machines))]
	id, command := m.GetMetadata().GetName(), &raftlogv1.Command{}
	switch random.IntN(10) {
	case 0: // Change the pool's spec.
		w.Pool(pool, 1+random.Uint32N(5), func(s *provisionrv1.PoolSpec) {
			s.Safety.MaxSurge, s.Spot = new(random.Uint32N(2)), m.GetSpec().GetSpot()
			if oneInThree {
				s.Files, s.MachineTtl = []*provisionrv1.File{{Path: "/etc/motd"}}, durationpb.New(5*time.Minute)
				s.Firewall = &provisionrv1.Firewall{SshFrom: []string{"192.0.2.0/24"}}
			}
		})
	case 1: // Cut off up to two machines, or reconnect all.
		w.Break(func(slot string) bool {
			return oneInThree && (slot == m.GetSpec().GetSlot() || slot == other.GetSpec().GetSlot())
		})
	case 2: // Drop an agent's connection.
		w.Connect(id, false)
	case 3: // Announce the end of an instance, or delete it.
		w.cloud.Change(id, func(i *providertest.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: "interruption"}
			if m.GetSpec().GetSpot() != nil {
				i.Notice = &provisionrv1.Notice{Kind: provider.NoticeSpot, At: timestamppb.New(time.Now().Add(2 * time.Minute))}
			}
			return oneInThree
		})
	case 4: // Put a machine on hold.
		until := timestamppb.New(time.Now().Add(time.Minute))
		command.Kind = &raftlogv1.Command_HoldMachine{HoldMachine: &raftlogv1.HoldMachine{Id: id, Reason: "a test", Until: until}}
	case 5: // Pause or resume all rollouts.
		why := map[bool]string{true: "a freeze"}[oneInThree]
		command.Kind = &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Paused: &why}}
	default:
		// A proof about the machine itself or about a peer fails, or all such are withdrawn.
		report := &raftlogv1.ReportMachine{Id: id}
		for _, subject := range machines {
			proof := &provisionrv1.Proof{Machine: subject.GetMetadata().GetName(), Assumption: "peer.port"}
			if oneInThree && (subject != m || m == other) {
				proof.State = provisionrv1.ProofState_PROOF_STATE_FAILED
			}
			report.Proofs = append(report.Proofs, proof)
		}
		command.Kind = &raftlogv1.Command_ReportMachine{ReportMachine: report}
	}
	if command.Kind != nil {
		_ = w.Do(command)
	}
}

// A desired hash changes without the loop being notified. The periodic full plan must correct this and report one difference.
func TestMissedChangeIsCorrectedAndCounted(t *testing.T) {
	var arrived atomic.Bool
	var differences atomic.Int32
	w := &world{cloud: &providertest.Cloud{Capabilities: provider.Capabilities{ManagedAddresses: true}}}
	forgetful := func(c *reconcile.Config) {
		c.Audit, c.Differs = nil, func([]string) { differences.Add(1) }
		c.CheckDesired = func(*state.Snapshot) []string { return nil }
		c.DesiredHash = func(s *state.Snapshot, id string) string {
			if !arrived.Load() {
				return "another"
			}
			return reconciletest.DesiredHash(s, id)
		}
	}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": w.cloud.Provider(reconciletest.ClusterID)}, Instances: w.instances, Loop: forgetful,
	}, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		w.Start(ctx, nil)
		w.Pool("web", 1)
		time.Sleep(50 * time.Second)
		arrived.Store(true)
		time.Sleep(30 * time.Second)
		if proven := w.Read().LastProven("web", 0) != nil; !proven || differences.Load() != 1 {
			t.Errorf("proven: %t after %d differences, want true after 1", proven, differences.Load())
		}
	})
}
