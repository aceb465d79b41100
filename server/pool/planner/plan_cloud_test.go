package planner_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// replacement adds a replacement machine, such as m-web-1-replacement, to a slot that already has a machine.
func (s *scene) replacement(index uint32, phase provisionrv1.Phase, change func(*provisionrv1.Machine)) *scene {
	slot := fmt.Sprintf("web-%d", index)
	id := "m-" + slot + "-replacement"
	// s.machine overwrites the current machine's instance and presence, so restore them afterwards.
	instance, listed := s.view.Listings["local"].Instances["m-"+slot]
	presence, seen := s.view.Presence["m-"+slot]
	defer func() {
		delete(s.view.Presence, "m-"+slot)
		if delete(s.view.Listings["local"].Instances, "m-"+slot); listed {
			s.view.Listings["local"].Instances["m-"+slot] = instance
		}
		if seen {
			s.view.Presence["m-"+slot] = presence
		}
	}()
	s.machine(index, phase, func(m *provisionrv1.Machine) {
		old := m.Metadata.Name
		m.Metadata.Name = id
		if i, ok := s.view.Listings["local"].Instances[old]; ok && phase >= provisionrv1.Phase_PHASE_BOOTING {
			i.MachineID = id
			s.view.Listings["local"].Instances[id] = i
		}
		if seen, ok := s.view.Presence[old]; ok && m.Status.SessionSeen {
			s.view.Presence[id] = seen
		}
		if change != nil {
			change(m)
		}
	})
	s.slot(index, "m-"+slot, id)
	return s
}

// formerHolder adds a machine that handed its slot over.
func (s *scene) formerHolder(index uint32, phase provisionrv1.Phase, change func(*provisionrv1.Machine)) *scene {
	s.replacement(index, phase, change)
	s.slot(index, fmt.Sprintf("m-web-%d", index), "")
	return s
}

// replacementProof records a proof of the replacement of an index about itself.
func (s *scene) replacementProof(index uint32, assumption string, outcome provisionrv1.ProofState) *scene {
	id := fmt.Sprintf("m-web-%d-replacement", index)
	s.tx.Put(&provisionrv1.Proof{Machine: id, Observer: id, Assumption: assumption, State: outcome, DesiredHash: "h"})
	return s
}

// editView changes the view.
func (s *scene) editView(change func(*planner.View)) *scene {
	change(&s.view)
	return s
}

// editListing edits the list of instances of the provider "local".
func (s *scene) editListing(change func(*planner.Listing)) *scene {
	l := s.view.Listings["local"]
	change(&l)
	s.view.Listings["local"] = l
	return s
}

// TestPlanForClouds checks the exact actions planned for refused launches, firewall groups, duplicate instances, providers' notices,
// and replacements that come up beside the old machine.
//
// Each case builds the planner's input with the helpers of plan_test.go: newScene(size, editPool) creates the pool web, machine(N,
// phase, edit) adds web-N, and proof(observer, subject, state) adds the result of a check. Among the actions, "begin" prepares a new
// launch attempt, "launch" calls the provider, "move" changes a phase, and "say" records an event.
func TestPlanForClouds(t *testing.T) {
	const (
		pending     = provisionrv1.Phase_PHASE_PENDING
		launching   = provisionrv1.Phase_PHASE_LAUNCHING
		booting     = provisionrv1.Phase_PHASE_BOOTING
		converging  = provisionrv1.Phase_PHASE_CONVERGING
		ready       = provisionrv1.Phase_PHASE_READY
		unreachable = provisionrv1.Phase_PHASE_UNREACHABLE
		draining    = provisionrv1.Phase_PHASE_DRAINING
		terminating = provisionrv1.Phase_PHASE_TERMINATING
		gone        = provisionrv1.Phase_PHASE_GONE
		failed      = provisionrv1.Phase_PHASE_FAILED
		proven      = provisionrv1.ProofState_PROOF_STATE_PROVEN
		refuted     = provisionrv1.ProofState_PROOF_STATE_FAILED
	)
	now := epoch.Add(10 * time.Minute)
	deleted := func(p *provisionrv1.Pool) { p.Metadata.Deleted = timestamppb.New(epoch) }
	spot := &provisionrv1.Notice{Kind: "spot"}
	soon := &provisionrv1.Notice{Kind: "maintenance", At: timestamppb.New(now.Add(time.Minute))}
	announced := func(n *provisionrv1.Notice) func(*provisionrv1.Machine) {
		return func(m *provisionrv1.Machine) { m.Status.Notice = n }
	}
	// noticed adds a ready machine whose notice is both listed by the provider and recorded.
	noticed := func(s *scene, index uint32, n *provisionrv1.Notice) *scene {
		s.machine(index, ready, announced(n))
		id := fmt.Sprintf("m-web-%d", index)
		i := s.view.Listings["local"].Instances[id]
		i.Notice = n
		s.view.Listings["local"].Instances[id] = i
		return s
	}
	// surge changes the pool's hardware, and allows n extra machines during the replacement. fresh gives a machine the new hardware.
	surge := func(n uint32) func(*provisionrv1.Pool) {
		return func(p *provisionrv1.Pool) {
			p.Spec.Safety.MaxSurge, p.Spec.Hardware = &n, &provisionrv1.Hardware{Cpus: 2}
		}
	}
	fresh := func(m *provisionrv1.Machine) {
		m.Spec.Hardware, m.Spec.PoolGeneration = &provisionrv1.Hardware{Cpus: 2}, 2
	}
	old := timestamppb.New(now.Add(-time.Hour))
	grouped := func(l *planner.Listing) { l.HasFirewallGroups = true }
	// ensured records that the firewall group was set up at the given time, with rules that have changed since.
	ensured := func(generation uint64, at time.Time) func(*planner.View) {
		return func(v *planner.View) {
			v.Firewalls[planner.GroupKey{Pool: "web", Place: state.Place{Provider: "local", Network: "local"}}] =
				planner.EnsuredFirewall{Generation: generation, At: at, Hash: "of other rules"}
		}
	}
	groups := func(v *planner.View) { v.Groups["local"] = planner.Groups{Complete: true, Pools: []string{"web"}} }
	adopted := func(l *planner.Listing) { l.Capabilities.Adopted = true }
	twice := func(id, first, second string) func(*planner.Listing) {
		return func(l *planner.Listing) { l.Duplicates = map[string][]string{id: {first, second}} }
	}
	for name, test := range map[string]struct {
		scene *scene
		want  []string
	}{
		// A new attempt begins only if the provider has refused the current attempt.
		"refused takes the next choice": {newScene(1, nil).machine(1, launching, func(m *provisionrv1.Machine) { m.Status.Deadline = old }).
			editView(func(v *planner.View) { v.Machine("m-web-1").RefusedAttempt = 1 }), []string{"begin m-web-1"}},
		"another attempt was refused": {newScene(1, nil).machine(1, launching, func(m *provisionrv1.Machine) {
			m.Status.Attempt, m.Status.Deadline = 2, timestamppb.New(now.Add(1))
		}).editView(func(v *planner.View) { v.Machine("m-web-1").RefusedAttempt = 1 }), []string{"launch m-web-1"}},
		"refused and outdated": {newScene(1, func(p *provisionrv1.Pool) { p.Spec.Hardware = &provisionrv1.Hardware{Cpus: 2} }).machine(1, launching, nil).
			editView(func(v *planner.View) { v.Machine("m-web-1").RefusedAttempt = 1 }),
			[]string{"move m-web-1 to terminating: the pool has other hardware"}},
		"credentials are refused": {newScene(1, nil).machine(1, pending, nil).editListing(func(l *planner.Listing) { *l = planner.Listing{} }).
			editView(func(v *planner.View) { v.Unauthorized["local"] = "bad key" }), []string{"move m-web-1 to pending: waiting: bad key"}},
		"credentials are still refused": {newScene(1, nil).machine(1, pending, func(m *provisionrv1.Machine) { m.Status.Reason = "waiting: bad key" }).
			editListing(func(l *planner.Listing) { *l = planner.Listing{} }).editView(func(v *planner.View) { v.Unauthorized["local"] = "bad key" }), nil},

		// A launch waits for the group of the pool's current generation. Other updates of the group are two seconds apart.
		"firewall first": {newScene(1, nil).machine(1, pending, nil).editListing(grouped), []string{"ensure firewall web"}},
		"firewall of an older generation": {newScene(1, nil).machine(1, pending, nil).editListing(grouped).editView(ensured(0, now)),
			[]string{"ensure firewall web"}},
		"firewall update is batched": {newScene(1, nil).machine(1, pending, nil).editListing(grouped).editView(ensured(1, now.Add(-time.Second))), []string{"begin m-web-1"}},
		"firewall update is due":     {newScene(1, nil).machine(1, pending, nil).editListing(grouped).editView(ensured(1, now.Add(-2*time.Second))), []string{"ensure firewall web", "begin m-web-1"}},
		// A group is deleted only when it is certain that no machine uses it.
		"deleted pool keeps its group while it has machines": {newScene(1, deleted).machine(1, terminating, nil).editListing(grouped).editView(groups).
			listed(epoch), []string{"terminate m-web-1"}},
		"group without pool": {newScene(0, nil).editListing(grouped).editView(func(v *planner.View) {
			v.Groups["local"] = planner.Groups{Complete: true, Pools: []string{"db"}}
		}), []string{"ensure firewall web", "delete firewall db"}},
		"group without pool, unknown list": {newScene(0, nil).editView(func(v *planner.View) {
			v.Groups["local"] = planner.Groups{Pools: []string{"db"}}
		}), nil},
		"group of a pool elsewhere": {newScene(0, func(p *provisionrv1.Pool) { p.Spec.Provider = "other" }).editListing(grouped).editView(groups),
			[]string{"delete firewall web"}},
		"group of a pool at another provider of the account": {newScene(1, func(p *provisionrv1.Pool) { p.Spec.Provider = "other" }).
			machine(1, ready, func(m *provisionrv1.Machine) { m.Spec.Provider = "other" }).proof(1, 1, proven).editListing(grouped).editView(groups), nil},
		"group of a pool elsewhere whose machine is hardly gone": {newScene(0, func(p *provisionrv1.Pool) { p.Spec.Provider = "other" }).
			machine(1, gone, func(m *provisionrv1.Machine) { m.Status.Since = timestamppb.New(now.Add(-time.Second)) }).
			editListing(grouped).editListing(func(l *planner.Listing) { l.Capabilities.SettleWindow = time.Minute }).editView(groups), nil},

		// Of several instances, the recorded one (i-web-1) survives, or else the lowest ID.
		"duplicates are pruned": {newScene(1, nil).machine(1, converging, nil).proof(1, 1, proven).editListing(twice("m-web-1", "i-a", "i-web-1")),
			[]string{"prune m-web-1 to i-web-1"}},
		"duplicates of an unrecorded instance": {newScene(1, nil).machine(1, ready, nil).proof(1, 1, proven).editListing(twice("m-web-1", "i-a", "i-b")),
			[]string{"prune m-web-1 to i-a"}},
		"pruned, old list": {newScene(1, nil).machine(1, converging, nil).proof(1, 1, proven).editListing(twice("m-web-1", "i-a", "i-web-1")).
			editView(func(v *planner.View) { v.Machine("m-web-1").Pruned = now }), nil},
		"duplicates of what is launching": {newScene(1, nil).machine(1, launching, func(m *provisionrv1.Machine) { m.Status.Deadline = timestamppb.New(now.Add(1)) }).
			editListing(twice("m-web-1", "i-a", "i-b")), []string{"launch m-web-1"}},

		// An adopted machine was added by an operator, so it cannot be launched again.
		"adopted may be absent": {newScene(1, nil).machine(1, booting, func(m *provisionrv1.Machine) { m.Status.Deadline = nil }).down(1).editListing(adopted), nil},
		"adopted is not repaired": {newScene(1, nil).machine(1, unreachable, func(m *provisionrv1.Machine) { m.Status.Deadline = old }).silent(1, epoch.Add(-24*time.Hour)).down(1).
			editListing(adopted), nil},

		// A notice announces that the provider will take a machine away. The replacement starts ten minutes before that.
		"notice is recorded": {newScene(1, nil).machine(1, ready, nil).proof(1, 1, proven).editListing(func(l *planner.Listing) {
			l.Instances["m-web-1"] = provider.Instance{MachineID: "m-web-1", State: provider.Running, Notice: spot}
		}), []string{"notice m-web-1"}},
		"notice is withdrawn": {newScene(1, nil).machine(1, ready, announced(&provisionrv1.Notice{Kind: "maintenance", At: timestamppb.New(now.Add(time.Hour))})).proof(1, 1, proven), []string{"notice m-web-1"}},
		"a reclaimed machine drains at once": {noticed(newScene(2, nil), 1, spot).machine(2, ready, nil),
			[]string{"move m-web-1 to draining: the provider reclaims it", "create replacement of web-1"}},
		"replacement for a notice": {noticed(newScene(2, nil), 1, soon).machine(2, ready, nil), []string{"create replacement of web-1"}},
		"no replacement before its time": {noticed(newScene(2, nil), 1, &provisionrv1.Notice{Kind: "maintenance", At: timestamppb.New(now.Add(11 * time.Minute))}).
			machine(2, ready, nil), nil},
		"replacement in time": {noticed(newScene(2, nil), 1, &provisionrv1.Notice{Kind: "maintenance", At: timestamppb.New(now.Add(10 * time.Minute))}).
			machine(2, ready, nil), []string{"create replacement of web-1"}},
		"replacements within the budget": {noticed(noticed(newScene(2, nil), 1, soon), 2, soon), []string{"create replacement of web-1",
			"say RepairHeld: the provider is reclaiming more machines than can be replaced at once with safety.maxUnavailable (1): the others wait"}},
		"no replacement if repair is disabled": {noticed(newScene(1, func(p *provisionrv1.Pool) { p.Spec.Safety.RepairDisabled = true }), 1, soon), nil},
		"replacement begins":                   {noticed(newScene(1, nil), 1, soon).replacement(1, pending, nil), []string{"begin m-web-1-replacement"}},
		"replacement is late":                  {noticed(newScene(1, nil), 1, soon).replacement(1, booting, func(m *provisionrv1.Machine) { m.Status.Deadline = old }), []string{"fail m-web-1-replacement to failed: no sign of life within the boot deadline"}},
		// To take over, a replacement must have converged and pass its checks. DNS checks are ignored, because it lacks the slot's
		// name.
		"replacement is never ready": {noticed(newScene(1, nil), 1, soon).replacement(1, converging, func(m *provisionrv1.Machine) { m.Status.Agent.Converged = false }).
			replacementProof(1, "clock", proven), nil},
		"replacement lacks a proof": {noticed(newScene(1, nil), 1, soon).replacement(1, converging, nil).replacementProof(1, "clock", refuted), nil},
		"replacement has no proof":  {noticed(newScene(1, nil), 1, soon).replacement(1, converging, nil).replacementProof(1, "dns.forward", refuted), nil},
		"replacement takes over": {noticed(newScene(1, nil), 1, soon).replacement(1, converging, nil).replacementProof(1, "clock", proven).replacementProof(1, "dns.forward", refuted),
			[]string{"hand over web-1 to m-web-1-replacement: the provider announces maintenance"}},
		"prepared replacement does not fail": {newScene(2, surge(1)).machine(2, converging, func(m *provisionrv1.Machine) { fresh(m); m.Status.ProvenGeneration = 2 }).machine(1, ready, nil).
			replacement(1, converging, func(m *provisionrv1.Machine) { fresh(m); m.Status.Deadline = old }).replacementProof(1, "clock", proven), nil},
		// If the old machine is out of service, the replacement takes over without being ready.
		"replacement of a lost machine": {noticed(newScene(1, nil), 1, soon).machine(1, failed, announced(soon)).replacement(1, booting, nil),
			[]string{"notice m-web-1", "move m-web-1 to terminating: replaced after a failure: ", "hand over web-1 to m-web-1-replacement: its machine is failed"}},
		"replacement of a terminating machine": {newScene(1, nil).machine(1, terminating, nil).replacement(1, launching, func(m *provisionrv1.Machine) { m.Status.Deadline = timestamppb.New(now.Add(1)) }).listed(epoch),
			[]string{"terminate m-web-1", "hand over web-1 to m-web-1-replacement: its machine is terminating", "launch m-web-1-replacement"}},
		"replacement of a silent machine": {newScene(1, nil).machine(1, unreachable, announced(soon)).replacement(1, booting, nil).silent(1, epoch).down(1),
			[]string{"hand over web-1 to m-web-1-replacement: the agent is silent and the instance is not running"}},
		"replacement is not needed": {newScene(1, nil).machine(1, ready, nil).proof(1, 1, proven).replacement(1, converging, nil),
			[]string{"move m-web-1-replacement to terminating: this replacement is no longer needed"}},
		"replacement of a deleted pool": {newScene(1, deleted).machine(1, ready, nil).replacement(1, converging, nil),
			[]string{"move m-web-1 to terminating: the pool was deleted", "move m-web-1-replacement to terminating: the pool was deleted"}},
		"silent replacement": {noticed(newScene(1, nil), 1, soon).replacement(1, unreachable, nil).editView(func(v *planner.View) {
			v.Presence["m-web-1-replacement"] = planner.Presence{SilentSince: epoch}
		}), []string{"move m-web-1-replacement to terminating: the agent of this replacement is silent"}},
		"replacement is back":           {noticed(newScene(1, nil), 1, soon).replacement(1, unreachable, nil), []string{"move m-web-1-replacement to converging: the agent is back"}},
		"nobody waits for replacements": {newScene(2, nil).machine(1, converging, nil).proof(1, 1, proven).machine(2, terminating, nil).replacement(2, converging, nil).editListing(func(l *planner.Listing) { *l = planner.Listing{} }), []string{"hand over web-2 to m-web-2-replacement: its machine is terminating", "move m-web-1 to ready: every assumption is proven"}},
		// After a hand-over, the old machine drains for the DNS TTL of 30 seconds.
		"former drains":            {newScene(1, nil).machine(1, ready, nil).formerHolder(1, draining, func(m *provisionrv1.Machine) { m.Status.Since = timestamppb.New(now.Add(-29 * time.Second)) }), nil},
		"former has drained":       {newScene(1, nil).machine(1, ready, nil).formerHolder(1, draining, nil), []string{"move m-web-1-replacement to terminating: "}},
		"former of a deleted pool": {newScene(1, deleted).formerHolder(1, draining, func(m *provisionrv1.Machine) { m.Status.Since = timestamppb.New(now) }), []string{"move m-web-1-replacement to terminating: the pool was deleted"}},
		"has taken over, no deadline": {newScene(1, nil).machine(1, converging, func(m *provisionrv1.Machine) { m.Status.Deadline = nil }),
			[]string{"move m-web-1 to converging: "}},

		// maxSurge limits the extra machines, including old machines that still drain.
		"surge makes one replacement":  {newScene(3, surge(1)).machine(1, ready, nil).machine(2, ready, nil).machine(3, ready, nil), []string{"create replacement of web-1"}},
		"surge makes two replacements": {newScene(3, surge(2)).machine(1, ready, nil).machine(2, ready, nil).machine(3, ready, nil), []string{"create replacement of web-1", "create replacement of web-2"}},
		"surge waits for the last":     {newScene(3, surge(1)).machine(1, ready, fresh).formerHolder(1, draining, func(m *provisionrv1.Machine) { m.Status.Since = timestamppb.New(now) }).machine(2, ready, nil).machine(3, ready, nil), nil},
		"surge hands over":             {newScene(2, surge(1)).machine(2, ready, nil).machine(1, ready, nil).replacement(1, converging, fresh).replacementProof(1, "clock", proven), []string{"hand over web-1 to m-web-1-replacement: the pool has other hardware"}},
		"replacement is outdated": {newScene(1, surge(1)).machine(1, ready, nil).replacement(1, booting, nil),
			[]string{"move m-web-1-replacement to terminating: the pool has other hardware"}},
		"takes over, one by one": {newScene(8, surge(8)).machine(3, ready, nil).machine(4, ready, nil).machine(5, ready, nil).machine(6, ready, nil).machine(7, ready, nil).machine(8, ready, nil).
			machine(1, ready, nil).replacement(1, converging, fresh).replacementProof(1, "clock", proven).machine(2, ready, nil).replacement(2, converging, fresh).replacementProof(2, "clock", proven),
			[]string{"hand over web-1 to m-web-1-replacement: the pool has other hardware", "hand over web-2 to m-web-2-replacement: the pool has other hardware",
				"create replacement of web-3", "create replacement of web-4", "create replacement of web-5", "create replacement of web-6", "create replacement of web-7", "create replacement of web-8"}},

		"replacement of a machine that is silent for a while": {newScene(2, surge(1)).machine(2, ready, fresh).machine(1, unreachable, nil).silent(1, now.Add(-time.Minute)).
			replacement(1, booting, func(m *provisionrv1.Machine) { fresh(m); m.Status.Deadline = timestamppb.New(now.Add(1)) }), nil},
		"replacement of a deleted machine": {newScene(1, nil).machine(1, ready, func(m *provisionrv1.Machine) { m.Metadata.Deleted = timestamppb.New(epoch) }).
			replacement(1, booting, func(m *provisionrv1.Machine) { m.Status.Deadline = timestamppb.New(now.Add(1)) }),
			[]string{"move m-web-1 to terminating: the machine was deleted", "hand over web-1 to m-web-1-replacement: its machine was deleted"}},
		"replacements of a storm count with what is being replaced": {noticed(noticed(newScene(8, nil).machine(1, converging, nil).formerHolder(1, terminating, nil).machine(2, converging, nil).formerHolder(2, terminating, nil), 3, soon), 4, soon).
			machine(5, ready, nil).machine(6, ready, nil).machine(7, ready, nil).machine(8, ready, nil).editListing(func(l *planner.Listing) { l.Started = now }).
			editView(func(v *planner.View) {
				v.Machine("m-web-1-replacement").Terminated, v.Machine("m-web-2-replacement").Terminated = now.Add(time.Second), now.Add(time.Second)
			}), []string{"create replacement of web-3",
			"say RepairHeld: the provider is reclaiming more machines than can be replaced at once with safety.maxUnavailable (2): the others wait"}},

		// A refusal may answer the retry of a call that succeeded, so the same attempt is repeated if there is any sign of an instance.
		"refused, but the instance is listed": {newScene(1, nil).machine(1, launching, func(m *provisionrv1.Machine) { m.Status.Deadline = timestamppb.New(now.Add(1)) }).
			editView(func(v *planner.View) { v.Machine("m-web-1").RefusedAttempt = 1 }).editListing(func(l *planner.Listing) {
			l.Instances["m-web-1"] = provider.Instance{MachineID: "m-web-1", ProviderID: "i-late", State: provider.Running}
		}), []string{"launch m-web-1"}},
		"refused, but the machine has contacted a server": {newScene(1, nil).machine(1, launching, func(m *provisionrv1.Machine) {
			m.Status.Deadline, m.Status.BootStage = timestamppb.New(now.Add(1)), "started"
		}).editView(func(v *planner.View) { v.Machine("m-web-1").RefusedAttempt = 1 }), []string{"launch m-web-1"}},
		"another instance is left": {newScene(1, nil).machine(1, ready, nil).proof(1, 1, proven).editListing(func(l *planner.Listing) {
			l.Instances["m-web-1"] = provider.Instance{MachineID: "m-web-1", ProviderID: "i-kept", State: provider.Running}
		}), []string{"identify m-web-1 as i-kept"}},
		"another instance is left, old list": {newScene(1, nil).machine(1, ready, nil).proof(1, 1, proven).editListing(func(l *planner.Listing) {
			l.Instances["m-web-1"] = provider.Instance{MachineID: "m-web-1", ProviderID: "i-a", State: provider.Running}
		}).editView(func(v *planner.View) { v.Machine("m-web-1").Pruned = now }), nil},

		// A machine is recorded as gone only when no launch call can still create an instance for it.
		"attempts of another leader": {newScene(0, deleted).machine(1, terminating, func(m *provisionrv1.Machine) {
			m.Status.Attempt, m.Status.LaunchedAt = 2, timestamppb.New(now.Add(-9*time.Minute))
		}).down(1).terminated(1, now.Add(-2)).listed(now.Add(-1)), nil},
		"another leader's launch, too new to be listed": {newScene(0, deleted).machine(1, terminating, func(m *provisionrv1.Machine) {
			m.Status.Attempt, m.Status.LaunchedAt = 1, timestamppb.New(now.Add(-3))
		}).down(1).terminated(1, now.Add(-2)).listed(now.Add(-1)).editListing(func(l *planner.Listing) { l.Capabilities.SettleWindow = time.Minute }), nil},
		"attempts of this leader": {newScene(0, deleted).machine(1, terminating, func(m *provisionrv1.Machine) {
			m.Status.Attempt, m.Status.LaunchedAt = 2, timestamppb.New(now.Add(-9*time.Minute))
		}).down(1).terminated(1, now.Add(-2)).listed(now.Add(-1)).editView(func(v *planner.View) {
			v.Machine("m-web-1").OwnLaunch, v.Machine("m-web-1").LaunchEnded = true, epoch
		}),
			[]string{"move m-web-1 to gone: "}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(test.want, test.scene.decisions(t, now)); diff != "" {
				t.Errorf("plan (-want +got):\n%s", diff)
			}
		})
	}
}
