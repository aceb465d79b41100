package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// notAsked stands in a plan until a [Sample] of the machines has answered.
const notAsked = "services may be interrupted: the machines have not been asked what the new settings restart"

// servicesOf names the services that a pool runs.
func servicesOf(pool *provisionrv1.Pool) string {
	var names []string
	for _, s := range pool.GetSpec().GetServices() {
		if s.GetState() != "stopped" && !s.GetMasked() {
			names = append(names, s.GetName())
		}
	}
	switch len(names) {
	case 0:
		return "whatever runs"
	case 1:
		return "service " + names[0]
	}
	return "the services " + text.Few(names)
}

// atATime says how many machines are affected together.
func atATime(n int) string {
	if n <= 1 {
		return "one at a time"
	}
	return fmt.Sprintf("%d at a time", n)
}

// describeOutage says what the replacement of a machine means for its services.
func (r *Plan) describeOutage(pool *provisionrv1.Pool, o outcome, say sayer, c *provisionrv1.Change) {
	list, services, pace := &OverviewOf(c).Interruptions, servicesOf(r.Before.Pool(c.Name)), ""
	if state.Members(pool) > 1 {
		pace = ", " + atATime(state.MaxUnavailable(pool))
	}
	switch {
	case !state.Living(o.machine):
	case o.Order == replace.DeleteFirst:
		say(list, "this interrupts %s on SLOTS%s, from the deletion of the old machine until the new one is ready", services, pace)
	case o.Order == replace.StopThenRename && o.Copies:
		say(list, "this interrupts %s on SLOTS%s, for the last pass of the copy and the start on the new machine", services, pace)
	case o.Order == replace.RenameThenDrain:
		say(list, "this keeps %s on SLOTS available, but connections to an old machine end after the new one has taken over", services)
	default:
		say(list, "this interrupts %s on SLOTS%s, while the new machine takes over from the old one", services, pace)
	}
}

// describeRequestedReplacement names a replacement that the change does not cause, because the change may end its wait.
func (r *Plan) describeRequestedReplacement(o outcome, say sayer, c *provisionrv1.Change) {
	if o.Cause == replace.Asked && o.Differs == "" && !leaving(o.machine) {
		say(&OverviewOf(c).Interruptions, "an earlier request to replace SLOTS still stands: the replacement may interrupt %s, and %s",
			servicesOf(r.Before.Pool(c.Name)), o.Lost())
	}
}

// describeInterruptions completes what a plan says of interruptions, as far as that is possible without asking machines.
func (r *Plan) describeInterruptions(c *provisionrv1.Change) {
	reachesMachines := slices.Contains([]string{"Pool", "Network", "Vpn", "Zone"}, c.Kind)
	if !reachesMachines || c.Action == None || r.Refused != nil {
		return
	}
	updatesInPlace := slices.ContainsFunc(c.Machines, func(line string) bool { return strings.HasPrefix(line, "converge ") })
	if overview := OverviewOf(c); updatesInPlace || c.Kind != "Pool" && len(c.Effects) > 0 {
		overview.Interruptions = append(overview.Interruptions, notAsked)
	}
	r.sayIfUninterrupted(c)
}

// sayIfUninterrupted says that no service is interrupted, unless the plan says something else already.
func (r *Plan) sayIfUninterrupted(c *provisionrv1.Change) {
	closes := func(l Loss) bool { return l.Pool == c.Name && (l.Kind == IngressClosed || l.Kind == EgressClosed) }
	switch said := (*listing)(&OverviewOf(c).Interruptions); {
	case len(*said) > 0:
	case c.Kind == "Pool" && slices.ContainsFunc(r.Losses, closes):
		said.add("no service is stopped or restarted, but the firewall blocks traffic that it allowed before")
	case len(c.Losses) > 0: // Clients may still notice, for example that a name is gone.
		said.add("no service is stopped or restarted")
	default:
		said.add("no service is interrupted")
	}
}
