package poolview

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// Short names for the states of a machine in a load balancer's target group.
const (
	healthy     = provisionrv1.Membership_STATE_HEALTHY
	unhealthy   = provisionrv1.Membership_STATE_UNHEALTHY
	drainingOut = provisionrv1.Membership_STATE_DRAINING
	leftOut     = provisionrv1.Membership_STATE_OUT
	noGroup     = provisionrv1.Membership_STATE_NO_GROUP
)

// readBalancers sets the slot's Unbalanced (why its machine gets no requests from a load balancer) and CannotDrain (why the machine
// could not be taken out of one). It reads the machine's seats, which are its memberships in load balancers' target groups, and ignores
// groups that do not exist or that the spec does not name.
func (s *Slot) readBalancers(snapshot *state.Snapshot) {
	for _, seat := range seatsOf(snapshot, s.Holder) {
		switch {
		case !seat.Named, seat.State == noGroup:
		case seat.State != healthy:
			s.Unbalanced = cmp.Or(s.Unbalanced, seat.failure())
		case seat.Error != "":
			s.CannotDrain = seat.failure()
		}
	}
}

// failure describes a seat that is not known to be healthy. The failure's kind is CHECK only if it comes from the load balancer's
// health check of the machine.
func (s Seat) failure() *provisionrv1.Failure {
	m := s.Machine.GetSpec()
	f := &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_STARTING, Subject: "balancer/" + s.Group.GetName(), Since: s.Since,
		Cause: findings.Membership(s.Membership),
	}
	check := fmt.Sprintf("provisionr provider check %s --pool %s", m.GetProvider(), m.GetPool())
	switch {
	case s.Error != "":
		f.Kind, f.Command = provisionrv1.FailureKind_FAILURE_KIND_PROOF, check
		f.Next = "the servers keep trying; until then the group keeps its members, and they get no turns"
	case s.State == noGroup:
		f.Kind, f.Command = provisionrv1.FailureKind_FAILURE_KIND_PROOF, check
		f.Next = "the machines join it once it exists; or remove it from loadBalancers"
	case provider.InGroup(s.Membership):
		f.Kind, f.Command = provisionrv1.FailureKind_FAILURE_KIND_CHECK, "provisionr why "+m.GetSlot()
		f.Next = "it gets requests once it passes the balancer's health check, which the pool's firewall must let in"
	}
	return f
}

// BalancerWarnings returns what needs attention in a machine's load balancers.
func BalancerWarnings(m *provisionrv1.Machine) (warnings []*provisionrv1.Failure) {
	for _, record := range m.GetStatus().GetLoadBalancers() {
		if record.GetError() != "" || record.GetState() == unhealthy || record.GetState() == noGroup {
			warnings = append(warnings, Seat{Machine: m, Membership: record}.failure())
		}
	}
	return warnings
}

// BalancerWait says which load balancer a machine waits for, or returns "".
func BalancerWait(s *state.Snapshot, m *provisionrv1.Machine) string {
	for _, record := range m.GetStatus().GetLoadBalancers() {
		name, description := record.GetGroup().GetName(), findings.Membership(record)
		switch {
		// The machine has been replaced, but may keep serving for a limited time.
		case record.GetState() == healthy && !overlapsUntil(s, m).IsZero():
			return fmt.Sprintf("it stays in load balancer %s until its replacement is healthy, for %s at most", name, maxOverlap)
		case record.GetState() == drainingOut && record.GetError() == "":
			return fmt.Sprintf("it drains from load balancer %s, for %s at most", name, provider.DrainTimeout(record.GetGroup()))
		// Withdrawn means that the machine is being interrupted or removed, and Drained that the group sends it no requests.
		case Withdrawn(m) && !Drained(record):
			return strings.TrimSuffix(fmt.Sprintf("it leaves load balancer %s: %s", name, cmp.Or(record.GetError(), record.GetDetail())), ": ")
		case !Withdrawn(m) && Serves(m) && record.GetState() != healthy && record.GetState() != noGroup:
			return fmt.Sprintf("it waits for load balancer %s: %s", name, description)
		}
	}
	return ""
}

// balancerProof returns a proof (the result of a check) that a serving machine is healthy in its load balancers. The leader observes
// the memberships, so no agent reports this proof and it is not stored.
func balancerProof(s *state.Snapshot, m *provisionrv1.Machine) *provisionrv1.Proof {
	id, belongs := m.GetMetadata().GetName(), Serves(m) && !Withdrawn(m)
	proof := &provisionrv1.Proof{
		Machine: id, Observer: id, Assumption: "balancers", State: provisionrv1.ProofState_PROOF_STATE_PROVEN,
		Expected: "healthy in its load balancers while it serves", At: m.GetStatus().GetSince(),
	}
	var found []string
	for _, seat := range seatsOf(s, m) {
		found = append(found, seat.Group.GetName()+": "+findings.Membership(seat.Membership))
		proof.At = cmp.Or(seat.Since, proof.At)
		shouldBeHealthy := belongs && seat.Named
		if seat.Error != "" || (shouldBeHealthy && seat.State != healthy) {
			proof.State, proof.Remedy = provisionrv1.ProofState_PROOF_STATE_FAILED, seat.failure().GetNext()
		}
	}
	proof.Found = cmp.Or(strings.Join(found, "; "), "it has none")
	return proof
}
