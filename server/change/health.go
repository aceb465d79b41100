package change

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/poolview"
)

// OnAll is the default scope of a check: it must pass on every machine.
const OnAll = "all"

const checkTimeout = 10 * time.Second

// Questions converts a pool's checks to the form sent to agents, with defaults filled in.
func Questions(checks []*provisionrv1.Check) []*agentv1.Check {
	var out []*agentv1.Check
	for _, c := range checks {
		q := &agentv1.Check{
			Name: c.GetName(), Command: c.GetCommand(), Tcp: c.GetTcp(), Http: c.GetHttp(), Dns: c.GetDns(), Expect: c.GetExpect(),
			On: cmp.Or(c.GetOn(), OnAll), Timeout: c.GetTimeout(), Retries: c.GetRetries(),
		}
		if q.Timeout == nil {
			q.Timeout = durationpb.New(checkTimeout)
		}
		out = append(out, q)
	}
	return out
}

// Patience returns how long an agent may take to run the checks in parallel, retries included.
func Patience(checks []*agentv1.Check) time.Duration {
	longest := checkTimeout
	for _, c := range checks {
		longest = max(longest, time.Duration(c.GetRetries()+1)*(c.GetTimeout().AsDuration()+time.Second))
	}
	return longest + 5*time.Second
}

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

// Judge describes the first failing check, or returns "" if the pool is healthy. A check on the pool as a whole is ignored unless
// every machine ran it.
func Judge(checks []*provisionrv1.Check, answers []*Answer) string {
	asked, holds := map[string]int{}, map[string]int{}
	for _, a := range answers {
		for i, c := range a.Asked {
			asked[c.GetName()]++
			if o := a.outcome(i); o.GetHolds() {
				holds[c.GetName()]++
			} else if c.GetOn() == OnAll {
				return fmt.Sprintf("check %s does not hold on %s: %s", c.GetName(), a.Machine, cmp.Or(o.GetFound(), "nothing"))
			}
		}
	}
	for _, c := range checks {
		if why := poolview.CheckFault(c.GetName(), c.GetOn(), holds[c.GetName()]); why != "" && asked[c.GetName()] == len(answers) {
			return why
		}
	}
	return ""
}
