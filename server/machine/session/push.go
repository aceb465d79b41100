package session

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/roster"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// restFactor is the ratio of rest to work. It limits a flood of small changes to a sixth of a processor.
	restFactor = 5
	// longRest limits the rest. A pass over a large pool takes seconds, and every later change would wait five times as long.
	longRest = time.Second
	// A change of members may go to every machine that knows the pool. After namesBurst such rounds, messages leave at one per namesEvery
	// and carry all that has changed meanwhile: with 10,000 agents, once in 5 s.
	namesEvery = 500 * time.Microsecond
	namesBurst = 4
	// offerBatch is how many sessions are woken before they get to run. With all at once, each step of an API call would wait behind them.
	offerBatch = 32
)

// push sends each session its newest desired state until ctx ends. Changes are batched, but new sessions are served immediately.
func (h *Hub) push(ctx context.Context) {
	rest := time.NewTimer(0)
	defer rest.Stop()
	checks := time.Tick(times.ChoreInterval)
	changed, sshChanged := h.watch(), h.watchSSH()
	p := newPusher(h)
	p.refreshSSH()
	var due <-chan time.Time // Set to rest.C once something has changed.
	var batchDue <-chan time.Time
	for {
		if p.owesRound() {
			changed, due = nil, rest.C
		}
		if len(p.batch) == 0 {
			batchDue = nil
		} else if batchDue == nil {
			batchDue = time.After(roster.BatchDelay(len(p.all())))
		}
		select {
		case <-ctx.Done():
			p.serveLastBatch()
			return
		case <-batchDue:
			batchDue = nil
			p.serveBatch()
		case <-h.cutOff:
			p.serveBatch()
		case <-checks:
			p.check()
		case <-h.fresh:
			p.serveNew()
		case <-sshChanged:
			sshChanged = h.watchSSH()
			p.refreshSSH()
		case <-changed:
			changed, due = nil, rest.C
		case <-due:
			changed, due = h.watch(), nil
			start := time.Now()
			if visited := p.serveChanged(start); visited > 0 || p.owesRound() {
				rest.Reset(h.restAfter(time.Since(start)))
			} else {
				// A report concerns no session, but the turn that it leads to follows within milliseconds.
				rest.Reset(max(h.cfg.PushInterval/10, min(restFactor*time.Since(start), longRest)))
			}
		}
	}
}

// restAfter returns the pause after a pass over the sessions.
func (h *Hub) restAfter(took time.Duration) time.Duration {
	return max(h.cfg.PushInterval, min(restFactor*took, longRest))
}

func (h *Hub) watch() <-chan struct{} {
	return h.cfg.State.Watch(state.TablePools, state.TableMachines, state.TableSlots, state.TableClaims, state.TableZones,
		state.TableNetworks, state.TableMembers, state.TableAuthorities, state.TableCluster,
		state.TableVpns, state.TableVpnPeers, state.TableSecrets, state.TableRuns)
}

// pusher remembers what sessions were offered.
type pusher struct {
	*Hub
	// last is the snapshot that all current sessions have, except those of the machines in recent, which began with a later one.
	last   *state.Snapshot
	recent map[string]bool
	// owed holds the pools whose change of members waits until paid has passed. So does owedToFollowers, for the changes that go only to
	// the sessions that follow them. The other sessions lack members of the pools in batch.
	owed, owedToFollowers, batch map[string]bool
	paid                         time.Time
	audience                     desired.Audience
	// compared is the state of the last check.
	compared state.Mark
	checks   times.Chore
	// ssh has the revocations of SSH certificates as of their last change.
	ssh *state.SSHAccess
}

func newPusher(h *Hub) *pusher {
	return &pusher{
		Hub: h, last: h.cfg.State.Read(), recent: map[string]bool{},
		owed: map[string]bool{}, owedToFollowers: map[string]bool{}, batch: map[string]bool{},
	}
}

// owesRound reports whether a change of members waits for the pace.
func (p *pusher) owesRound() bool { return len(p.owed)+len(p.owedToFollowers) > 0 }

// check gives all sessions what a new server would, in case a change was missed.
func (p *pusher) check() {
	if p.cfg.Differs == nil || p.cfg.State.Read().Mark() == p.compared {
		return
	}
	p.checks.Do(func() {
		p.serveChanged(time.Now())
		p.compared = p.last.Mark()
		sessions := p.served()
		if differ := append(p.overlooked(sessions), p.compiler.Check(p.last)...); len(differ) > 0 {
			p.cfg.Differs(differ)
		}
		for _, s := range sessions {
			s.inputsWritten = true
		}
		p.offer(p.last, sessions)
	})
}

// served returns the sessions that have been offered their first state.
func (p *pusher) served() []*session {
	return slices.DeleteFunc(p.all(), func(s *session) bool { return !s.current })
}

// overlooked returns the machines whose sessions lack a change that no pass would bring them.
func (p *pusher) overlooked(sessions []*session) (machines []string) {
	for _, s := range sessions {
		now, err := p.compiler.Compile(p.last, s.machine)
		if err != nil || s.compiled.Reads(p.owed) || s.follows(p.owedToFollowers, time.Now()) {
			continue
		}
		if now.Reconfigures(s.compiled) || now.Outdates(s.compiled) && !s.compiled.Reads(p.batch) {
			machines = append(machines, s.machine)
		}
	}
	return machines
}

// serveNew offers their first desired state to the sessions that this server has caught up with, and answers requests for names.
func (p *pusher) serveNew() {
	// The snapshot must be taken after the sessions were released.
	sessions := p.takeReleased()
	var asking []*session
	for _, s := range sessions {
		s.current, p.recent[s.machine] = true, true
		if s.awaitsNames.Swap(false) {
			asking = append(asking, s)
		}
	}
	p.offerSSH(sessions)
	p.offer(p.cfg.State.Read(), sessions)
	for _, s := range asking {
		s.out.confirmNames()
	}
}

// serveChanged offers the newest desired state to the sessions for which it may have changed, and returns their number.
func (p *pusher) serveChanged(now time.Time) int {
	snapshot := p.cfg.State.Read()
	changes := p.compiler.Changes(p.last, snapshot)
	urgent, others := p.audience.Split(&p.compiler, snapshot, changes)
	maps.Copy(p.owed, urgent)
	for pool := range others {
		p.owedToFollowers[pool], p.batch[pool] = true, true
	}
	// A change that has been undone since is no difference to the last snapshot, but a recent session may have seen it.
	maps.Copy(changes.Machines, p.recent)
	shared := changes.Shared && !changes.Names || p.owesRound() && !now.Before(p.paid)
	var sessions []*session
	for id := range changes.Machines {
		if s := p.find(id); s != nil && s.current {
			s.inputsWritten, sessions = true, append(sessions, s)
		}
	}
	var round time.Duration
	if shared || len(others) > 0 {
		sessions = p.served()
		round = time.Duration(len(sessions)) * namesEvery
		sessions = slices.DeleteFunc(sessions, func(s *session) bool {
			s.inputsWritten = s.inputsWritten || changes.Everyone
			inRound := shared && (len(p.owed) > 0 && s.compiled.Reads(p.owed) || s.follows(p.owedToFollowers, now))
			return !inRound && !s.inputsWritten && !s.neighbourhood.Includes(others)
		})
	}
	p.last, p.recent = snapshot, map[string]bool{}
	if sent := p.offer(snapshot, sessions); shared {
		maps.DeleteFunc(p.batch, func(pool string, _ bool) bool { return p.owed[pool] })
		clear(p.owed)
		clear(p.owedToFollowers)
		// Rounds that could not wait are not made up for: at most one is owed.
		p.paid = now.Add(min(max(p.paid.Sub(now), -namesBurst*round)+time.Duration(sent)*namesEvery, round))
	}
	return len(sessions)
}

// offer offers sessions their desired state and trust, and ends those whose machines have lost their standing. It returns
// how many need a new state.
func (h *Hub) offer(snapshot *state.Snapshot, sessions []*session) (sent int) {
	trusts := map[string]*agentv1.Trust{}
	for _, s := range sessions {
		m := snapshot.Machine(s.machine)
		if s.inputsWritten && m.GetMetadata().GetVersion() != s.receiptBasis.record {
			s.receiptBasis = receiptBasis{}
		}
		s.inputsWritten = false
		if m == nil {
			kind := errs.Denied
			if snapshot.KeepsInstance(s.machine) {
				kind = errs.Unavailable // The agent then returns soon, with its receipt.
			}
			s.end(errs.New(kind, "machine %s is not known any more", s.machine))
			continue
		}
		if err := checkStanding(m); err != nil {
			s.end(err)
			continue
		}
		compiled, err := h.compiler.Compile(snapshot, s.machine)
		if s.compiled, s.neighbourhood = compiled, compiled.Neighbourhood(); err != nil {
			h.cfg.Logger.Error("cannot compile desired state", "machine", s.machine, "error", err)
			continue
		}
		if trusts[s.network] == nil {
			trusts[s.network] = h.trust(snapshot, s.network)
		}
		s.out.offerTrust(trusts[s.network])
		if s.withholds(snapshot, m) {
			wake(h.withheld)
			continue
		}
		// An agent would apply the part that it understands and ignore the rest. It keeps its last state until the leader has upgraded it.
		if compiled.Level > s.level {
			continue
		}
		if err := h.offerReceipt(snapshot, s, m); err != nil {
			h.cfg.Logger.Error("cannot issue a receipt", "machine", s.machine, "error", err)
		}
		if !s.out.offer(compiled) {
			continue
		}
		if sent++; sent%offerBatch == 0 {
			runtime.Gosched()
		}
	}
	return sent
}
