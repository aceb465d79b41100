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
	// Group is an existing target group without targets. There must be no group with the same name followed by "x".
	Group *provisionrv1.LoadBalancer
	// Unusable contains groups that no machine can join. Each key is a part of the advice that the provider's error must contain.
	Unusable map[string]*provisionrv1.LoadBalancer
	// StaysToDrain says that a draining machine must stay listed, because removing it may cut its connections.
	StaysToDrain bool
	// Serving returns the number of targets that would get new requests if they were healthy. It must query the cloud directly, not the
	// provider.
	Serving func() int
	// Check sets the result of a machine's health checks, which have no result until then. If Check is nil, all targets are healthy
	// immediately.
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

// balancerTest is the state of [RunBalancer].
type balancerTest struct {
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
	b := balancerTest{run: r, Balancer: balancer, t: t, p: p, api: provider.BalancerOf(p)}
	b.testInvalidGroups()
	one, bystander := b.launchMachine(), b.launchMachine()
	b.join(one)
	b.join(bystander)
	b.testHealthReport(one, bystander)
	b.testDrainAndRejoin(one)
	b.testRemoveTerminated(one)
	b.testReusedAddress(one)
	b.awaitState(bystander, healthyTarget)
}

func (b balancerTest) testInvalidGroups() {
	if report := b.report(); len(report.GetTargets()) > 0 {
		b.t.Errorf("got %v without machines, want no targets", report)
	}
	refuses := func(group *provisionrv1.LoadBalancer, kind provider.ErrorKind, remedy string) {
		_, err := b.api.Targets(b.t.Context(), group, nil)
		if !wantErrorKind(b.t, "Targets of "+group.String(), err, kind) {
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

func (b balancerTest) join(m *provisionrv1.BalancerTarget) {
	before := b.Serving()
	b.change(m, drainTarget)
	b.awaitState(m, unlistedTarget)
	b.change(m, addTarget)
	b.awaitServing(before + 1)
	if b.Check != nil {
		b.awaitState(m, unhealthyTarget)
		b.Check(m, true)
	}
	b.awaitState(m, healthyTarget)
}

func (b balancerTest) testHealthReport(m, other *provisionrv1.BalancerTarget) {
	if report := b.report(m); len(report.GetTargets()) != 1 {
		b.t.Errorf("got %v for one machine, want one target", report)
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

func (b balancerTest) testDrainAndRejoin(m *provisionrv1.BalancerTarget) {
	for _, removed := range []bool{false, true} {
		b.change(m, drainTarget)
		b.awaitServing(1)
		b.awaitState(m, drainingTarget, unlistedTarget)
		if b.StaysToDrain {
			b.awaitState(m, drainingTarget)
		}
		if removed {
			b.remove(m)
		}
		b.change(m, addTarget)
		b.awaitServing(2)
		b.awaitState(m, healthyTarget)
	}
}

func (b balancerTest) testRemoveTerminated(m *provisionrv1.BalancerTarget) {
	b.terminate(b.t, b.p, provider.Instance{MachineID: m.GetMachineId(), ProviderID: m.GetProviderId()})
	b.change(m, drainTarget)
	b.remove(m)
	b.awaitServing(1)
}

// testReusedAddress removes a terminated machine again after a new machine has taken over its address. The new machine must stay in the
// group.
func (b balancerTest) testReusedAddress(gone *provisionrv1.BalancerTarget) {
	next := b.launchMachine()
	gone.Address = next.GetAddress()
	b.join(next)
	b.change(gone, drainTarget)
	b.remove(gone)
	b.awaitServing(2)
	b.awaitState(next, healthyTarget)
}

// launchMachine launches a machine and waits until it is running.
func (b balancerTest) launchMachine() *provisionrv1.BalancerTarget {
	request := b.request(b.t, b.p)
	id := b.launch(b.t, b.p, request).MachineID
	var i provider.Instance
	b.awaitList(b.t, b.p, "the machine runs", func(all map[string]provider.Instance) bool {
		i = all[id]
		return i.State == provider.Running && i.Address.IsValid()
	})
	choice := request.Request.GetChoice()
	return &provisionrv1.BalancerTarget{
		MachineId: id, ProviderId: i.ProviderID, Address: i.Address.String(), Zone: choice.GetZone(), Subnet: choice.GetSubnet(),
	}
}

// change applies a change twice, because it must be idempotent in case a response is lost. It retries on provider.Held errors.
func (b balancerTest) change(m *provisionrv1.BalancerTarget, change provisionrv1.TargetChange) {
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

// remove removes a target and waits until it is unlisted. If the cloud reports draining, that state is accepted too.
func (b balancerTest) remove(m *provisionrv1.BalancerTarget) {
	b.change(m, removeTarget)
	if b.report().GetShowsDraining() {
		b.awaitState(m, unlistedTarget, drainingTarget)
	} else {
		b.awaitState(m, unlistedTarget)
	}
}

func (b balancerTest) report(machines ...*provisionrv1.BalancerTarget) *provisionrv1.BalancerReport {
	b.t.Helper()
	report, err := b.api.Targets(b.t.Context(), b.Group, machines)
	if err != nil {
		b.t.Fatalf("Targets: %v", err)
	}
	return report
}

func (b balancerTest) awaitState(m *provisionrv1.BalancerTarget, states ...provisionrv1.Membership_State) {
	b.t.Helper()
	b.eventually(b.t, fmt.Sprint("the machine is in one of ", states), func() (bool, any) {
		target := b.report(m).GetTargets()[m.GetMachineId()]
		return slices.Contains(states, target.GetState()), target
	})
}

func (b balancerTest) awaitServing(want int) {
	b.t.Helper()
	b.eventually(b.t, fmt.Sprint(want, " targets get requests"), func() (bool, any) {
		got := b.Serving()
		return got == want, got
	})
}
