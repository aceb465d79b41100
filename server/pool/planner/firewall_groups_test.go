package planner_test

import (
	"slices"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// The pool is moving from provider "local", where web-1 still runs, to "other", where web-2 is waiting to be launched.
//
// Safeguard: A moving pool keeps its old firewall group while a machine is there, and gets the new one before a launch.
func TestEachPlaceHasItsGroup(t *testing.T) {
	s := newScene(2, func(p *provisionrv1.Pool) { p.Spec.Provider = "other" }).machine(1, provisionrv1.Phase_PHASE_READY, nil).
		machine(2, provisionrv1.Phase_PHASE_PENDING, func(m *provisionrv1.Machine) { m.Spec.Provider, m.Spec.Network = "other", "" }).
		editListing(func(l *planner.Listing) { l.HasFirewallGroups = true })
	if err := s.tx.Commit(); err != nil {
		t.Fatal(err)
	}
	s.store.Publish()
	v, now := s.view, epoch.Add(10*time.Minute)
	v.Snapshot, v.Listings["other"] = s.store.Read(), planner.Listing{Complete: true, Started: epoch, HasFirewallGroups: true}
	v.Groups["local"] = planner.Groups{Complete: true, Pools: []string{"web"}}
	// The launch of web-2 ("begin") must wait until the cloud firewall group exists at both providers. Plan three times, and complete
	// the first action of each plan.
	for _, want := range [][]string{{"ensure firewall local", "ensure firewall other"}, {"ensure firewall other"}, {"begin other"}} {
		actions, _ := planner.Plan(v, now)
		actions = slices.DeleteFunc(actions, func(a planner.Action) bool {
			return a.Op != planner.EnsureFirewall && a.Op != planner.DeleteFirewall && a.Op != planner.Begin
		})
		var got []string
		for _, a := range actions {
			got = append(got, string(a.Op)+" "+a.Provider)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
		if done := actions[0].Ensured; done != nil {
			done.At = now
			v.Firewalls[actions[0].Group()] = *done
		}
	}
}
