package api

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/change"
	"github.com/provisionr/provisionr/server/state"
)

// rolloutInput builds package change's view of a pool from the state alone, so any server can explain what the leader waits for. The
// machines' latest proofs stand in for the checks that the leader repeats before each turn.
func rolloutInput(snapshot *state.Snapshot, p *provisionrv1.Pool, now time.Time) change.Pool {
	out := change.Of(snapshot, p)
	out.Health = change.Health{At: now, Why: state.PoolHealth(snapshot, p)}
	for slot := range snapshot.SlotsOf(out.Name) {
		if !state.IsMember(p, slot.GetIndex()) {
			out.Leaving++
			continue
		}
		s := change.Slot{Name: slot.GetMetadata().GetName(), Index: slot.GetIndex(), Served: slot.GetServed(), Wanted: out.Settled}
		if m := snapshot.Machine(slot.GetHolder()); m != nil {
			line, status := machineInRollout(snapshot, p, m), m.GetStatus()
			s.Machine, s.Wanted, s.Proven, s.ProvenAt = line.GetId(), line.GetWanted(), line.GetProven(), status.GetProvenAt().AsTime()
			s.Ready = status.GetPhase() == provisionrv1.Phase_PHASE_READY
			s.Away, s.Turn = status.GetReboot() != nil, status.GetTurn()
			if interrupts := interruption(snapshot, p, m); interrupts != "" {
				s.Want = change.Want{Kind: change.InPlace, Reason: interrupts}
				s.Busy = state.MayBeBusy(m) && !strings.HasPrefix(interrupts, replacement)
			}
			s.UpToDate = s.Ready && s.Want.Kind == change.Nothing && s.Proven == s.Wanted && !s.Away && !status.GetAgent().GetFailed()
			if line.GetState() == machineFailing {
				s.Failing, s.Since = line.GetReason(), now
			}
		}
		out.Slots = append(out.Slots, s)
	}
	return out
}

// rolloutHistory summarizes the events of a pool's rollout.
type rolloutHistory struct {
	paused, halted *timestamppb.Timestamp
	// turns holds the durations of the latest turns.
	turns []time.Duration
	// words holds each machine's latest service failure with its journal, until the machine is ready or gets a turn.
	words map[string]string
}

// journalMarker precedes the journal excerpt in the message of a service that fails to start.
const journalMarker = "its journal says: "

// maxTurns bounds the turns that are remembered of a pool.
const maxTurns = 100

// rolloutHistories summarizes the events by pool. Cluster-wide events have the empty name.
func rolloutHistories(snapshot *state.Snapshot) map[string]rolloutHistory {
	out, begun := map[string]rolloutHistory{}, map[string]time.Time{}
	for e := range snapshot.Events(0) {
		t := out[e.GetPool()]
		switch e.GetReason() {
		case "RolloutPaused":
			t.paused = e.GetTime()
		case "RolloutHalted":
			t.halted = e.GetTime()
		case "ResourceFailed":
			delete(begun, e.GetMachine()) // A failed turn does not predict the duration of the next.
			if !strings.Contains(e.GetMessage(), journalMarker) {
				continue
			}
			if t.words == nil {
				t.words = map[string]string{}
			}
			t.words[e.GetMachine()] = e.GetMessage()
		case "MachineReady":
			delete(t.words, e.GetMachine())
			continue
		case "TurnBegun":
			delete(t.words, e.GetMachine())
			begun[e.GetMachine()] = e.GetTime().AsTime()
			continue
		case "TurnEnded":
			at, ok := begun[e.GetMachine()]
			if !ok {
				continue
			}
			delete(begun, e.GetMachine())
			t.turns = append(t.turns[max(0, len(t.turns)-maxTurns+1):len(t.turns):len(t.turns)], e.GetTime().AsTime().Sub(at))
		default:
			continue
		}
		out[e.GetPool()] = t
	}
	return out
}
