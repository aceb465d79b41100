package reconcile

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// machine plans the next step of one machine. The budget is nil where its pool does not exist any more.
func (p *planner) machine(b *budget, m *provisionrv1.Machine) {
	status := m.GetStatus()
	switch status.GetPhase() {
	case gone:
		if p.due(status.GetSince().AsTime().Add(ForgetAfter)) && !p.returning(m) {
			p.add(Action{Op: Forget, Machine: m.GetMetadata().GetName()})
		}
		return
	case terminating:
		p.terminate(m)
		return
	}
	if why := deleted(b, m); why != "" {
		p.move(m, terminating, why, time.Time{})
		return
	}
	id := m.GetMetadata().GetName()
	switch {
	case status.GetPhase() == draining:
		p.drain(b, m)
		return
	case !state.IsMember(b.pool, m.GetSpec().GetIndex()):
		if status.GetPhase() != ready && b.parts(m) && !b.whole(p) {
			return // The others go on without it first.
		}
		p.takeAway(b, m, fmt.Sprintf("the pool was scaled to %d", b.pool.GetSpec().GetSize()), false)
		return
	case status.GetPhase() != pending && status.GetPhase() != launching:
		p.notice(m)
		if p.duplicated(m) {
			p.prune(m)
			return
		}
		p.identify(m)
	}
	if s := b.slots[m.GetSpec().GetIndex()]; p.heirs[id] && s.holder != nil {
		p.heir(b, s)
		return
	}
	switch status.GetPhase() {
	case pending:
		p.begin(b, m)
	case launching:
		p.launch(b, m)
	case booting, joining, converging:
		p.askReboot(b, m)
		p.comingUp(b, m)
	case ready, degraded:
		p.askReboot(b, m)
		p.serving(b, m)
	case unreachable:
		p.silent(b, m)
	case failed:
		b.replaceFailed(p, m)
	}
}

// deleted says why the machine must go at once.
func deleted(b *budget, m *provisionrv1.Machine) string {
	switch {
	case b == nil || b.pool.GetMetadata().GetDeleted() != nil:
		return "the pool was deleted"
	case m.GetMetadata().GetDeleted() != nil:
		return "the machine was deleted"
	}
	return ""
}

// begin commits the launch once nothing is missing for it. Until then a pending machine waits: no clock runs.
func (p *planner) begin(b *budget, m *provisionrv1.Machine) {
	if why := p.superseded(b, m); why != "" {
		p.move(m, terminating, why, time.Time{})
		return
	}
	name := m.GetSpec().GetProvider()
	listing := p.Listings[name]
	if !listing.Known {
		p.postponed(m)
		return
	}
	network := p.Snapshot.Network(m.GetSpec().GetNetwork())
	if network == nil && m.GetSpec().GetNetwork() != "" || !p.usable(network) {
		p.hindered(m, "network "+m.GetSpec().GetNetwork()+" cannot be used", Action{Op: Ensure, Network: m.GetSpec().GetNetwork()})
		return
	}
	if done, ok := p.Firewalls[m.GetSpec().GetPool()]; listing.Grouped &&
		(!ok || done.UID != b.pool.GetMetadata().GetUid() || done.Generation != b.pool.GetMetadata().GetGeneration()) {
		p.hindered(m, "the pool's firewall group cannot be made", Action{Op: EnsureFirewall, Provider: name, Pool: m.GetSpec().GetPool()})
		return
	}
	if p.ahead[name] >= cmp.Or(p.LaunchAhead, DefaultLaunchAhead) {
		return
	}
	if why := p.diskless(m); why != "" {
		p.stay(m, why)
		return
	}
	p.ahead[name]++
	begin := Action{
		Op: Begin, Machine: m.GetMetadata().GetName(), Provider: name, Attempt: m.GetStatus().GetAttempt() + 1,
		Deadline: p.now.Add(b.safety.bootDeadline),
	}
	p.hindered(m, "the provider does not say what it has", begin)
	p.add(begin)
}

// launch repeats the call until its outcome is known. An attempt that the provider has refused is followed by another, with
// another choice, for as long as it takes: no deadline runs while nothing is asked for.
func (p *planner) launch(b *budget, m *provisionrv1.Machine) {
	if p.refused(m) {
		p.begin(b, m)
		return
	}
	if p.passed(m.GetStatus().GetDeadline()) {
		if p.resumed(m) {
			return
		}
		p.fail(m, "the provider did not launch it in time")
		return
	}
	p.add(Action{
		Op: Launch, Machine: m.GetMetadata().GetName(), Provider: m.GetSpec().GetProvider(), Attempt: m.GetStatus().GetAttempt(),
	})
}

// outdated says why another machine must take the place of one: somebody asked for it, or it cannot become what its pool wants.
// What a machine is to be comes from the pool as it was when the machine was made, so it is right where that is what it is to have.
func (p *planner) outdated(b *budget, m *provisionrv1.Machine) string {
	if why := m.GetStatus().GetReplace(); why != "" {
		return why
	}
	if m.GetSpec().GetPoolGeneration() == state.Wanted(b.pool, m) {
		return ""
	}
	return state.Outdated(b.of(p, m), m)
}

// superseded is outdated for a machine that does not exist yet: nothing is lost if it is made anew for whatever the pool wants
// otherwise, and what a pool leaves to the provider now may be why it could not be had.
func (p *planner) superseded(b *budget, m *provisionrv1.Machine) string {
	next := b.generationOf(m.GetSpec().GetIndex())
	if why := p.outdated(b, m); why != "" || m.GetSpec().GetPoolGeneration() == next {
		return why
	}
	wanted, made := b.at(p, next).GetSpec(), m.GetSpec()
	if proto.Equal(wanted.GetHardware(), made.GetHardware()) && proto.Equal(wanted.GetImage(), made.GetImage()) && proto.Equal(wanted.GetPlacement(), made.GetPlacement()) {
		return ""
	}
	return "the pool was changed before it was launched"
}

// comingUp follows a machine from the provider's yes to ready.
func (p *planner) comingUp(b *budget, m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	switch {
	case status.GetPhase() != converging && status.GetSessionSeen():
		p.move(m, converging, "the agent is at work", p.now.Add(b.safety.convergeDeadline))
		return
	case status.GetPhase() == booting && called(m):
		p.move(m, joining, "cloud-init has called", p.now.Add(b.safety.convergeDeadline))
		return
	}
	// One that was ready and comes back serves, perhaps: it is replaced in its turn, like the others.
	if why := p.outdated(b, m); why != "" && !state.Served(m) {
		p.move(m, terminating, why, time.Time{})
		return
	}
	if status.GetPhase() == converging && status.GetDeadline() == nil {
		// It has just taken over a slot, or is from a time without deadlines.
		p.move(m, converging, status.GetReason(), p.now.Add(b.safety.convergeDeadline))
		return
	}
	if status.GetPhase() == converging && !p.heirs[id] {
		v, why := p.judge(b.of(p, m), m)
		if v == proven && p.serves(m) {
			p.ready(b, m, allProven)
			return
		}
		// The agent has done its part: what keeps the machine from being ready is something else, as a time server.
		if v == refuted && p.converged(m) && status.GetReason() != why && !p.passed(status.GetDeadline()) {
			p.move(m, converging, why, status.GetDeadline().AsTime())
			return
		}
	}
	listing := p.Listings[m.GetSpec().GetProvider()]
	if since := p.recall(id).DownSince; !since.IsZero() && !state.Served(m) && listing.Known && !listing.Capabilities.Adopted && !listing.running(id) && !p.Presence[id].Connected &&
		p.due(later(since, status.GetSince().AsTime()).Add(max(downFor, listing.Capabilities.SettleWindow))) {
		p.fail(m, "the machine stopped while "+state.PhaseName(status.GetPhase()))
		return
	}
	if p.passed(status.GetDeadline()) {
		switch {
		case p.resumed(m):
		case state.Served(m):
			// What it has is not given up for a deadline, and replaced only as far as the budget goes.
			p.move(m, degraded, p.late(b, m), time.Time{})
		default:
			p.fail(m, p.late(b, m))
		}
		return
	}
	if status.GetPhase() == converging && p.missing(m, b.safety) {
		p.move(m, unreachable, "the agent is silent", p.silence(m).Add(hardSilence*b.safety.silentAfter))
	}
}

// resumed gives a machine another deadline whose record is from a snapshot that was restored: it came up long ago, perhaps, and its
// agent has yet to say so.
func (p *planner) resumed(m *provisionrv1.Machine) bool {
	if m.GetMetadata().GetVersion().GetIncarnation() >= p.Snapshot.Cluster().GetIncarnation() {
		return false
	}
	p.move(m, m.GetStatus().GetPhase(), "its record was restored from a snapshot", p.now.Add(RestoredGrace))
	return true
}

// late says what a machine did not reach in time.
func (p *planner) late(b *budget, m *provisionrv1.Machine) string {
	switch m.GetStatus().GetPhase() {
	case booting:
		return "no sign of life within the boot deadline"
	case joining:
		return fmt.Sprintf("the agent has not connected in time; the last sign of life was %q", m.GetStatus().GetBootStage())
	}
	_, why := p.judge(b.of(p, m), m)
	if message := m.GetStatus().GetAgent().GetMessage(); message != "" && !m.GetStatus().GetAgent().GetConverged() {
		why = message
	}
	return "not ready within the converge deadline: " + why
}

// allProven is the reason of machines that are ready.
const allProven = "every assumption is proven"

// provingTime is how long an agent that does not say when it has proven a state is given for it.
const provingTime = 10 * time.Second

// converged says whether the agent has finished with what it would be given now, and has made all its proofs since: what was
// proven before says nothing about it.
func (p *planner) converged(m *provisionrv1.Machine) bool {
	agent := m.GetStatus().GetAgent()
	switch {
	case !agent.GetConverged() || agent.GetDesiredHash() == "":
		return false
	case agent.ProvenHash != nil && agent.GetProvenHash() != agent.GetDesiredHash():
		return false
	case agent.GetDesiredHash() != p.DesiredHash(m.GetMetadata().GetName()):
		return false
	}
	return agent.ProvenHash != nil || p.due(agent.GetReported().AsTime().Add(provingTime))
}

// serves says whether a machine whose assumptions are proven does its work: it is what it should be now, or was so before and waits for
// its turn to change.
func (p *planner) serves(m *provisionrv1.Machine) bool {
	return p.converged(m) || state.Served(m) && len(m.GetStatus().GetAgent().GetInterrupts()) > 0
}

// behind says that a ready machine is not known yet to be what the generation that it is to have asks. Most generations ask
// something of the agent; for the others it only has to be found that nothing is missing.
func (p *planner) behind(b *budget, m *provisionrv1.Machine) bool {
	return p.tells && m.GetStatus().GetProvenGeneration() != state.Wanted(b.pool, m) && p.outdated(b, m) == ""
}

// ready plans that a machine that is proven and converged is ready, and that the generation that it is to have is true on it,
// unless it must be replaced for that.
func (p *planner) ready(b *budget, m *provisionrv1.Machine, reason string) {
	set := setPhase(m, ready, reason, time.Time{})
	if p.behind(b, m) && p.converged(m) {
		set.ProvenGeneration = state.Wanted(b.pool, m)
	}
	p.add(Action{Op: Move, Machine: m.GetMetadata().GetName(), Phase: set})
}

// serving watches a machine that is or was ready.
func (p *planner) serving(b *budget, m *provisionrv1.Machine) {
	if p.missing(m, b.safety) {
		p.move(m, unreachable, "the agent is silent", p.silence(m).Add(hardSilence*b.safety.silentAfter))
		return
	}
	v, why := p.judge(b.of(p, m), m)
	if late := p.overdue(m); late != "" {
		v, why = refuted, late
	}
	switch phase := m.GetStatus().GetPhase(); {
	case phase == ready && v == refuted:
		p.move(m, degraded, why, time.Time{})
	case phase == degraded && v == proven && p.serves(m):
		p.ready(b, m, "every assumption is proven again")
	case phase == ready && v == proven && p.behind(b, m) && p.converged(m):
		p.ready(b, m, allProven)
	case phase == degraded:
		b.queueIfOutdated(p, m)
	}
}

// silent takes an unreachable machine back, or offers it for repair.
func (p *planner) silent(b *budget, m *provisionrv1.Machine) {
	if !p.Presence[m.GetMetadata().GetName()].Connected {
		// A provider that does not answer could not confirm the end, and the machine may be on its way back with it.
		if !p.tell(m) && p.Listings[m.GetSpec().GetProvider()].Known {
			b.queueIfLost(p, m)
		}
		return
	}
	switch v, why := p.judge(b.of(p, m), m); {
	case v == refuted:
		p.move(m, degraded, why, time.Time{})
	case v == proven && p.serves(m):
		p.ready(b, m, "the agent is back")
	default:
		p.move(m, converging, "the agent is back", p.now.Add(b.safety.convergeDeadline))
	}
}

// missing says whether this leader itself has missed the agent for long enough: longer where a member that might have it
// could not be asked.
func (p *planner) missing(m *provisionrv1.Machine, s safety) bool {
	seen, known := p.Presence[m.GetMetadata().GetName()]
	least := s.unreachableAfter()
	if seen.Unsure {
		least = max(s.silentAfter, time.Minute)
	}
	return known && !seen.Connected && p.due(seen.SilentSince.Add(least))
}

func (p *planner) silence(m *provisionrv1.Machine) time.Time {
	return p.Presence[m.GetMetadata().GetName()].SilentSince
}

// terminate deletes at the provider until a complete list that began afterwards, and after the last moment at which a
// launch could still act, lacks the machine.
func (p *planner) terminate(m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	if status.GetLaunch() == nil {
		p.move(m, gone, status.GetReason(), time.Time{})
		return
	}
	listing := p.Listings[m.GetSpec().GetProvider()]
	if !listing.Known {
		p.tell(m)
		return
	}
	done := p.recall(id).Terminated
	_, listed := listing.Instances[id]
	if done.IsZero() || listed && listing.Started.After(done) {
		p.add(Action{Op: Terminate, Machine: id, Provider: m.GetSpec().GetProvider(), ProviderID: status.GetProviderId()})
		return
	}
	if listed || !listing.Started.After(done) {
		return
	}
	last := p.lastLaunch(m)
	if !last.IsZero() {
		if final := last.Add(listing.Capabilities.SettleWindow); !p.due(final) || listing.Started.Before(final) {
			return
		}
	}
	set := setPhase(m, gone, cause(m), time.Time{})
	set.AbsentSince = timestamppb.New(listing.Started)
	p.add(Action{Op: Move, Machine: id, Phase: set})
}

// lastLaunch is the last moment at which a launch call could still act; zero where none can, as after a refusal. A launch whose
// answer is committed is over, but for calls of earlier attempts that another leader may have had in flight. No leader begins a call
// after the machine left launching, and none lasts longer than LaunchTimeout.
func (p *planner) lastLaunch(m *provisionrv1.Machine) time.Time {
	status := m.GetStatus()
	known := p.recall(m.GetMetadata().GetName())
	switch answered := status.GetProviderId() != ""; {
	case answered && (known.OwnLaunch || status.GetAttempt() <= 1):
		return time.Time{}
	case known.OwnLaunch:
		return known.LaunchEnded
	case answered:
		// The calls of earlier attempts began before the last one was committed.
		return status.GetLaunchedAt().AsTime().Add(LaunchTimeout)
	}
	return status.GetSince().AsTime().Add(LaunchTimeout)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
