package rollout

import (
	"cmp"
	"fmt"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// Answer holds one machine's check results.
type Answer struct {
	// Machine is its name.
	Machine string
	Asked   []*agentv1.Check
	// Result is nil if the machine did not answer.
	Result *agentv1.Examination
}

func (a *Answer) outcome(i int) *agentv1.CheckOutcome {
	if i < len(a.Result.GetOutcomes()) {
		return a.Result.Outcomes[i]
	}
	return &agentv1.CheckOutcome{Found: "no answer"}
}

// Judge combines the machines' results of a pool's health checks. It returns a description of the first failing check, or "" if the
// pool is healthy. A check with "on: all" must pass on every machine. Other checks, such as "exactly one machine is the leader", depend
// on the number of machines that pass, and are ignored unless every machine was asked to run them.
func Judge(checks []*provisionrv1.Check, answers []*Answer) string {
	asked, passed := map[string]int{}, map[string]int{}
	for _, a := range answers {
		for i, c := range a.Asked {
			asked[c.GetName()]++
			if o := a.outcome(i); o.GetHolds() {
				passed[c.GetName()]++
			} else if c.GetOn() == state.OnAll {
				return fmt.Sprintf("check %s does not hold on %s: %s", c.GetName(), a.Machine, cmp.Or(o.GetFound(), "nothing"))
			}
		}
	}
	for _, c := range checks {
		if why := poolview.CheckFault(c.GetName(), c.GetOn(), passed[c.GetName()]); why != "" && asked[c.GetName()] == len(answers) {
			return why
		}
	}
	return ""
}
