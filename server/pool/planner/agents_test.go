package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: Agents that are too old for their pool's spec are upgraded one at a time.
func TestOldAgentsAreUpgradedOneAtATime(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	for name, tt := range map[string]struct {
		// owner is the owner of a file in the spec. Old agents do not support a numeric owner.
		owner string
		// asked is when the agent of web-2 was told to upgrade. It has not been seen since.
		asked time.Time
		// want lists the machines that are told to upgrade, and the warning events about agents.
		want []string
	}{
		"the spec needs nothing new": {owner: "www"},
		"the first that is too old":  {owner: "999", want: []string{"m-web-2"}},
		"one is under way":           {owner: "999", asked: now.Add(-time.Second)},
		"one has failed":             {owner: "999", asked: epoch, want: []string{"AgentOutdated"}},
	} {
		s := newTurnScene(3, func(p *provisionrv1.PoolSpec) { p.Files = []*provisionrv1.File{{Path: "/srv/a", Owner: tt.owner}} })
		s.tx.PutCluster(&provisionrv1.Cluster{Id: "c", FeatureLevel: state.LevelAgents})
		s.view.AgentProgram = func(string) []byte { return []byte("new") }
		// web-1 has a current agent. The agents of web-2 and web-3 are old (feature level 0).
		for i, level := range []uint32{state.LevelAgents, 0, 0} {
			s.machine(uint32(i+1), readyPhase, func(m *provisionrv1.Machine) { m.Status.Agent.TakesTurns, m.Status.Agent.Level = true, level })
		}
		if !tt.asked.IsZero() {
			s.view.Memory.Machine("m-web-2").Upgraded, s.view.Presence["m-web-2"] = tt.asked, planner.Presence{SilentSince: now}
		}
		s.plan(t, now)
		actions, _ := planner.Plan(s.view, now)
		var got []string
		for _, a := range actions {
			if a.Op == planner.UpgradeAgent {
				got = append(got, a.Machine)
			} else if strings.HasPrefix(a.Event.GetReason(), "Agent") {
				got = append(got, a.Event.GetReason())
			}
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		explained := slices.ContainsFunc(actions, func(a planner.Action) bool {
			return a.Machine == "m-web-3" && a.Phase.GetTo() == readyPhase && a.Phase.GetFailure().GetSubject() == "agent"
		})
		if want := tt.owner == "999"; explained != want {
			t.Errorf("%s: web-3 stays ready and names its agent: got %t, want %t", name, explained, want)
		}
	}
}
