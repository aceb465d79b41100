package api

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/server/state"
)

// rolloutHistory summarizes the events of a pool's rollout.
type rolloutHistory struct {
	paused, halted *timestamppb.Timestamp
	// turns holds the durations of the latest turns.
	turns []time.Duration
}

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
			continue
		case "TurnBegun":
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
