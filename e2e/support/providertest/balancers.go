package providertest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Balancer describes a cloud's load balancers to [RunBalancer].
type Balancer struct {
	// Group exists, and has no targets. With an x after its name, it does not exist.
	Group *provisionrv1.LoadBalancer
	// Unusable are groups that no machine can join, by a part of the remedy that the error must name.
	Unusable map[string]*provisionrv1.LoadBalancer
	// StaysToDrain says that a draining machine must stay listed, because removing it may cut its connections.
	StaysToDrain bool
	// Serving counts the targets that get new requests if they are healthy, without the provider's code.
	Serving func() int
	// Check sets the result of a machine's health checks. Before that it has none. If Check is nil, all targets are healthy at once.
	Check func(machine *provisionrv1.BalancerTarget, healthy bool)
}

const (
	addTarget    = provisionrv1.TargetChange_TARGET_CHANGE_ADD
	drainTarget  = provisionrv1.TargetChange_TARGET_CHANGE_DRAIN
	removeTarget = provisionrv1.TargetChange_TARGET_CHANGE_REMOVE

	healthyTarget   = provisionrv1.Membership_STATE_HEALTHY
	unhealthyTarget = provisionrv1.Membership_STATE_UNHEALTHY
	drainingTarget  = provisionrv1.Membership_STATE_DRAINING
	unlistedTarget  = provisionrv1.Membership_STATE_UNSPECIFIED
)

// balancing is a run with a group.
type balancing struct {
	*run
	Balancer
	t   *testing.T
	p   provider.Provider
	api provider.Balancer
}

// RunBalancer checks the contract of provider.Balancer with three machines. It has no subtests, so it can run in a synctest bubble.
func RunBalancer(t *testing.T, c Config, balancer Balancer) {
	r := newRun(c)
	p := r.New(t, r.cluster)
	b := balancing{run: r, Balancer: balancer, t: t, p: p, api: provider.BalancerOf(p)}
	b.checksGroups()
	one, bystander := b.machine(), b.machine()
	b.join(one)
	b.join(bystander)
	b.reportsHealth(one, bystander)
	b.drainsAndReturns(one)
	b.leavesWhenGone(one)
	b.sparesNextOwner(one)
	b.becomes(bystander, healthyTarget)
}

func (b balancing) checksGroups() {
	if report := b.report(); len(report.GetTargets()) > 0 {
		b.t.Errorf("got %v without machines", report)
	}
	refuses := func(group *provisionrv1.LoadBalancer, kind provider.ErrorKind, remedy string) {
		_, err := b.api.Targets(b.t.Context(), group, nil)
		if !wants(b.t, "Targets of "+group.String(), err, kind) {
			return
		}
		if !strings.Contains(err.Error(), group.GetName()) || !strings.Contains(err.Error(), remedy) {
			b.t.Errorf("%q does not name %s and %q", err, group.GetName(), remedy)
		}
	}
	missing := proto.CloneOf(b.Group)
	missing.Name += "x"
	refuses(missing, provider.NotFound, "create it")
	for remedy, group := range b.Unusable {
		refuses(group, provider.Invalid, remedy)
	}
}

func (b balancing) join(m *provisionrv1.BalancerTarget) {
	before := b.Serving()
	b.change(m, drainTarget)
	b.becomes(m, unlistedTarget)
	b.change(m, addTarget)
	b.serves(before + 1)
	if b.Check != nil {
		b.becomes(m, unhealthyTarget)
		b.Check(m, true)
	}
	b.becomes(m, healthyTarget)
}

func (b balancing) reportsHealth(m, other *provisionrv1.BalancerTarget) {
	if report := b.report(m); len(report.GetTargets()) != 1 {
		b.t.Errorf("got %v for one machine", report)
	}
	if b.Check == nil {
		return
	}
	b.Check(m, false)
	got := map[string]provisionrv1.Membership_State{}
	for id, target := range b.report(m, other).GetTargets() {
		got[id] = target.GetState()
	}
	want := map[string]provisionrv1.Membership_State{m.GetMachineId(): unhealthyTarget, other.GetMachineId(): healthyTarget}
	if !maps.Equal(got, want) {
		b.t.Errorf("got %v, want %v", got, want)
	}
	b.Check(m, true)
}

func (b balancing) drainsAndReturns(m *provisionrv1.BalancerTarget) {
	for _, removed := range []bool{false, true} {
		b.change(m, drainTarget)
		b.serves(1)
		b.becomes(m, drainingTarget, unlistedTarget)
		if b.StaysToDrain {
			b.becomes(m, drainingTarget)
		}
		if removed {
			b.remove(m)
		}
		b.change(m, addTarget)
		b.serves(2)
		b.becomes(m, healthyTarget)
	}
}

func (b balancing) leavesWhenGone(m *provisionrv1.BalancerTarget) {
	b.terminate(b.t, b.p, provider.Instance{MachineID: m.GetMachineId(), ProviderID: m.GetProviderId()})
	b.change(m, drainTarget)
	b.remove(m)
	b.serves(1)
}

// sparesNextOwner lets a machine that is gone leave once more, after another has got its address.
func (b balancing) sparesNextOwner(gone *provisionrv1.BalancerTarget) {
	next := b.machine()
	gone.Address = next.GetAddress()
	b.join(next)
	b.change(gone, drainTarget)
	b.remove(gone)
	b.serves(2)
	b.becomes(next, healthyTarget)
}

// machine launches one, and waits until it runs.
func (b balancing) machine() *provisionrv1.BalancerTarget {
	request := b.request(b.t, b.p)
	id := b.launch(b.t, b.p, request).MachineID
	var i provider.Instance
	b.until(b.t, b.p, "the machine runs", func(all map[string]provider.Instance) bool {
		i = all[id]
		return i.State == provider.Running && i.Address.IsValid()
	})
	choice := request.Request.GetChoice()
	return &provisionrv1.BalancerTarget{
		MachineId: id, ProviderId: i.ProviderID, Address: i.Address.String(), Zone: choice.GetZone(), Subnet: choice.GetSubnet(),
	}
}

// change makes a change twice, as after a lost answer.
func (b balancing) change(m *provisionrv1.BalancerTarget, change provisionrv1.TargetChange) {
	b.t.Helper()
	for range 2 {
		b.eventually(b.t, "the balancer takes a change", func() (bool, any) {
			err := b.api.ChangeTarget(b.t.Context(), b.Group, m, change)
			if err != nil && provider.KindOf(err) != provider.Held {
				b.t.Fatalf("%s: %v", change, err)
			}
			return err == nil, err
		})
	}
}

// remove allows a cloud that shows draining to finish it.
func (b balancing) remove(m *provisionrv1.BalancerTarget) {
	b.change(m, removeTarget)
	if b.report().GetShowsDraining() {
		b.becomes(m, unlistedTarget, drainingTarget)
	} else {
		b.becomes(m, unlistedTarget)
	}
}

func (b balancing) report(machines ...*provisionrv1.BalancerTarget) *provisionrv1.BalancerReport {
	b.t.Helper()
	report, err := b.api.Targets(b.t.Context(), b.Group, machines)
	if err != nil {
		b.t.Fatalf("Targets: %v", err)
	}
	return report
}

func (b balancing) becomes(m *provisionrv1.BalancerTarget, states ...provisionrv1.Membership_State) {
	b.t.Helper()
	b.eventually(b.t, fmt.Sprint("the machine is in one of ", states), func() (bool, any) {
		target := b.report(m).GetTargets()[m.GetMachineId()]
		return slices.Contains(states, target.GetState()), target
	})
}

func (b balancing) serves(want int) {
	b.t.Helper()
	b.eventually(b.t, fmt.Sprint(want, " targets get requests"), func() (bool, any) {
		got := b.Serving()
		return got == want, got
	})
}
