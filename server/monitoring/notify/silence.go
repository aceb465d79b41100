package notify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// silent is the state of a notice about silent machines.
	silent = "silent"
	// quietFor is the least time between two such notices for a pool, so that an outage is not reported machine by machine.
	quietFor = time.Minute
)

// told is a notice that this leader has sent or given up.
type told struct {
	key string
	at  time.Time
}

// notifySilence sends a notice for each pool whose silent machines have changed in number or in what happens to them next.
func (n *Notifier) notifySilence(ctx context.Context, snapshot *state.Snapshot) {
	pools := n.silentMachines(snapshot)
	maps.DeleteFunc(n.told, func(pool string, t told) bool { return pools[pool] == nil && time.Since(t.at) >= quietFor })
	for _, pool := range slices.Sorted(maps.Keys(pools)) {
		first := slices.MinFunc(pools[pool], byUrgency)
		key, last, since := silenceKey(first, len(pools[pool])), n.told[pool], first.GetStatus().GetSince().AsTime()
		remembered := last.key == key && !last.at.Before(since) // An outage can push the event out of the log.
		if remembered || time.Since(last.at) < quietFor || n.notified(snapshot, pool, key, since) {
			continue
		}
		n.send(ctx, key, silenceNotice(first, len(pools[pool])))
		n.told[pool] = told{key, time.Now()}
	}
}

// silentMachines returns the machines whose agent is silent, by pool. One that was asked to reboot is expected to be, until it is overdue,
// and so is one that is held.
func (n *Notifier) silentMachines(snapshot *state.Snapshot) map[string][]*provisionrv1.Machine {
	n.followUnreachable(snapshot)
	pools := map[string][]*provisionrv1.Machine{}
	for _, id := range slices.Sorted(maps.Keys(n.unreachable)) {
		m := n.unreachable[id]
		rebooting := m.GetStatus().GetReboot().GetDeadline().AsTime().After(time.Now())
		if m.GetStatus().GetFailure() != nil && !rebooting && snapshot.HoldOf(m) == nil {
			pools[m.GetSpec().GetPool()] = append(pools[m.GetSpec().GetPool()], m)
		}
	}
	return pools
}

// followUnreachable brings the unreachable machines up to a snapshot, looking only at those that were written if it can tell which.
func (n *Notifier) followUnreachable(snapshot *state.Snapshot) {
	note := func(m *provisionrv1.Machine) {
		if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_UNREACHABLE {
			n.unreachable[m.GetMetadata().GetName()] = m
		}
	}
	writes, known := snapshot.Diff(n.mark)
	if !known || n.unreachable == nil {
		n.unreachable = map[string]*provisionrv1.Machine{}
		for m := range snapshot.Machines() {
			note(m)
		}
	}
	for _, w := range writes {
		if w.Table == state.TableMachines {
			delete(n.unreachable, w.Name())
			note(snapshot.Machine(w.Name()))
		}
	}
	n.mark = snapshot.Mark()
}

// byUrgency puts the earliest deadline first, and machines without one last.
func byUrgency(a, b *provisionrv1.Machine) int {
	x, y := a.GetStatus().GetDeadline(), b.GetStatus().GetDeadline()
	switch {
	case x == nil && y != nil:
		return 1
	case x != nil && y == nil:
		return -1
	}
	return x.AsTime().Compare(y.AsTime())
}

// silenceKey differs whenever there is news about the most urgent of a pool's silent machines, or about their count.
func silenceKey(m *provisionrv1.Machine, count int) string {
	key := findings.Name(m) + " is silent" + andOthers(count)
	if deadline := m.GetStatus().GetDeadline(); deadline != nil {
		key += "; its next deadline is " + state.Moment(deadline.AsTime())
	}
	if len(m.GetStatus().GetFailure().GetEvidence()) > 0 {
		key += "; its restart has failed"
	}
	return key
}

func andOthers(count int) string {
	if count == 1 {
		return ""
	}
	return fmt.Sprintf(" (%d machines are silent in all)", count)
}

func silenceNotice(m *provisionrv1.Machine, count int) Notice {
	f, pool := m.GetStatus().GetFailure(), m.GetSpec().GetPool()
	reason := findings.Headline(findings.Name(m), f) + andOthers(count)
	for _, line := range f.GetEvidence() {
		reason += "; " + line
	}
	return Notice{Pool: pool, State: silent, Reason: reason, Next: f.GetNext(), Remedies: []*provisionrv1.Remedy{
		{Command: f.GetCommand(), Effect: "is the first thing to try"},
		{Command: "provisionr describe pool " + pool, Effect: "shows the deadlines as they stand"},
	}}
}
