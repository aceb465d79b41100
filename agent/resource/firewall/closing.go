package firewall

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// closing is the resource that makes a [transition] follow the services. It closes an old port once its service has finished with the
// change, and puts the ports back if the change is taken back. The rest of the run reports the wait or the failure that keeps a port open.
type closing struct {
	firewall *firewall
	// earlier has the outcomes of the services, and of what may change them.
	earlier []converge.Outcome
	// enforced means that the desired state is not just previewed or audited, so that the transition is stored.
	enforced bool
}

// Name implements converge.Resource. Services come after the kind "firewall", so this is another.
func (c *closing) Name() string { return "ports/moved" }

// Traits implements converge.Resource.
func (c *closing) Traits() converge.Traits {
	kinds := []string{"package", "user", "download", "certificate", "old-certificate", "file", "command", "service"}
	return converge.Traits{
		After: append(slices.Clone(kinds), c.firewall.Name()), Regardless: kinds,
		Baseline: c.begin, Review: func(earlier []converge.Outcome) { c.earlier = earlier },
	}
}

func (c *closing) begin() error {
	t, err := c.firewall.transition()
	if c.enforced = !c.firewall.state.Pool.GetAudit(); err != nil || !c.enforced {
		return err
	}
	return t.save(c.firewall.host)
}

// Check implements converge.Resource.
func (c *closing) Check(ctx context.Context) (converge.Change, error) {
	now, err := c.firewall.transition()
	if err != nil || now.Wanted == nil || !c.enforced {
		return converge.Change{}, err
	}
	next, starting, err := c.follow(ctx, now)
	switch diff := describeTransition(now, next); {
	case err != nil:
		return converge.Change{}, err
	case diff != "":
		return converge.Change{Diff: diff, Routine: true}, nil
	case starting != nil:
		return converge.Change{Diff: starting.Error(), Routine: true}, nil
	case !equalRules(next.Unproven, now.Unproven):
		return converge.Change{}, next.save(c.firewall.host)
	}
	return converge.Change{}, nil
}

// Apply implements converge.Resource.
func (c *closing) Apply(ctx context.Context) error {
	now, err := c.firewall.transition()
	if err != nil {
		return err
	}
	next, starting, err := c.follow(ctx, now)
	if err != nil {
		return err
	}
	if err := next.save(c.firewall.host); err != nil {
		return err
	}
	if err := c.firewall.Apply(ctx); err != nil {
		// Keep the difference, so that the machine is not reported as converged with a port that should be closed.
		_ = now.save(c.firewall.host)
		return err
	}
	return starting
}

// follow returns the transition as the services need it now. starting is set if a rule is kept only until a service has proven steady.
func (c *closing) follow(ctx context.Context, t transition) (next transition, starting, err error) {
	progress, err := c.firewall.services.Progress(ctx, c.earlier)
	if err != nil {
		return t, nil, err
	}
	next = t.follow(progress, c.unitsOn)
	if len(progress.Unfinished) == 0 && len(next.kept(false))+len(next.kept(true)) > 0 {
		units := strings.Join(progress.Starting, ", ")
		starting = fmt.Errorf("%w for %s to stay up before the firewall's old rules go", converge.ErrPending, units)
	}
	return next, starting, nil
}

// unitsOn returns the systemd units that listen on a rule's ports, as far as they are known.
func (c *closing) unitsOn(r *agentv1.FirewallRule) (units []string) {
	all, _ := listeners(c.firewall.host) // Without the list, no unit is known.
	var open []sockets.Socket
	for _, l := range all {
		if l.protocol == r.Protocol && r.Ports[0].First <= l.port && l.port <= r.Ports[0].Last {
			open = append(open, l.socket)
		}
	}
	for _, owner := range sockets.Owners(c.firewall.host, open) {
		// Docker listens on behalf of a container, which any service may have started.
		if owner.Service != "" && owner.Service != "docker.service" {
			units = append(units, owner.Service)
		}
	}
	return units
}

// follow returns the transition for the services' progress. A port belongs to the units that unitsOn returns for it. One without a known
// unit, and an egress rule, may belong to any.
func (t transition) follow(p starts.Progress, unitsOn func(*agentv1.FirewallRule) []string) transition {
	mayBelong := func(r *agentv1.FirewallRule, egress bool, units []string) bool {
		if len(units) == 0 || egress {
			return len(units) > 0
		}
		owners := unitsOn(r)
		return len(owners) == 0 || slices.ContainsFunc(owners, func(unit string) bool { return slices.Contains(units, unit) })
	}
	t.Old, t.Unproven, t.Withheld = slices.Clone(t.Old), nil, nil
	for i, old := range t.Old {
		needers := p.TakenBack // Nothing else opens a port again.
		if !old.Closed {
			needers = slices.Concat(p.Unfinished, p.Starting)
		}
		t.Old[i].Closed = !mayBelong(old.Rule, old.Egress, needers)
	}
	for _, r := range portsOnlyIn(t.Wanted.Rules, t.Before.GetRules()) {
		if mayBelong(r, false, p.Unfinished) {
			t.Unproven = append(t.Unproven, r)
		}
		if mayBelong(r, false, p.TakenBack) {
			t.Withheld = append(t.Withheld, r)
		}
	}
	return t
}

// takenBack implements resource.Kind.TakenBack.
func takenBack(s *desired.State, h *host.Host) string {
	t, _ := firewallOf(s, h).transition() // The firewall's check reports the error.
	if len(t.Old)+len(portsOnlyIn(t.Wanted.GetRules(), t.Before.GetRules())) == 0 {
		return ""
	}
	return "the firewall's ports"
}

// describeTransition says what opens and closes between two stages of a transition, or returns "".
func describeTransition(now, next transition) string {
	var lines []string
	for i, old := range next.Old {
		switch {
		case old.Closed == now.Old[i].Closed:
		case old.Closed:
			lines = append(lines, describeRule(old.Rule, old.Egress)+": closes, because no service waits for its change")
		default:
			lines = append(lines, describeRule(old.Rule, old.Egress)+": opens again, because the change was taken back")
		}
	}
	onlyIn := func(rules, others []*agentv1.FirewallRule, what string) {
		for _, r := range rules {
			if !slices.ContainsFunc(others, func(other *agentv1.FirewallRule) bool { return proto.Equal(r, other) }) {
				lines = append(lines, describeRule(r, false)+what)
			}
		}
	}
	onlyIn(next.Withheld, now.Withheld, ": closes again, because the change was taken back")
	onlyIn(now.Withheld, next.Withheld, ": opens, because a service uses it")
	return strings.Join(lines, "\n")
}

func describeRule(r *agentv1.FirewallRule, egress bool) string {
	switch {
	case egress:
		return "the earlier egress rule " + r.Name
	case r.Ports[0].First == r.Ports[0].Last:
		return fmt.Sprintf("port %d/%s", r.Ports[0].First, r.Protocol)
	}
	return fmt.Sprintf("ports %d-%d/%s", r.Ports[0].First, r.Ports[0].Last, r.Protocol)
}
