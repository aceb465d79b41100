package provider

import (
	"context"
	"fmt"
	"iter"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Provider launches and terminates the machines of one cluster on one account, host or cloud.
type Provider interface {
	// List yields every instance with this cluster's tag, including stopped ones and the leftovers of an interrupted Launch or
	// Terminate, such as a port or a disk. A machine id that appears twice is a duplicate, which Prune removes. An error ends the
	// sequence and marks the list as incomplete.
	List(ctx context.Context) iter.Seq2[Instance, error]
	// Resolve turns a wish (a pool's requirements for its machines) into concrete choices of type, image and zone, without changing
	// anything. It returns Invalid, naming the nearest matches, if the requirements can never be met, and QuotaExceeded if the quota is
	// too small. All choices have the same image. A later wish that names that image's ID gets the same image, or Invalid once machines
	// cannot boot from it.
	Resolve(ctx context.Context, wish *provisionrv1.Wish) (*provisionrv1.Offer, error)
	// Launch creates the machine from the committed choice, or returns the instance that an earlier call for the same machine id and
	// attempt created. NoCapacity, QuotaExceeded and Invalid guarantee that there is no instance, so that the next attempt can begin at
	// once.
	//
	// Such a failure may leave a resource that the cloud will not release yet, such as a reserved network interface. List shows this
	// leftover as Stopped while the machine has no instance, and Terminate deletes it. It must not hinder or outlive the next attempt's
	// instance.
	Launch(ctx context.Context, request LaunchRequest) (Instance, error)
	// Terminate deletes every instance of the machine and the resources created for it. Terminating an absent machine succeeds.
	// While the cloud keeps one of those resources reserved, Terminate returns [Held] with a retry delay.
	Terminate(ctx context.Context, machineID, providerID string) error
	// Restart reboots a running machine without its help, keeping its disks and addresses. It may do so without a shutdown, and may
	// return before the machine has gone down. Each call restarts it again. It returns NotFound for an absent machine.
	Restart(ctx context.Context, machineID, providerID string) error
	// Prune deletes every instance of the machine except the one whose provider id is keep, which must exist.
	Prune(ctx context.Context, machineID, keep string) error
	// EnsureNetwork sets the network up and returns its specification with the provider's values filled in.
	EnsureNetwork(ctx context.Context, network *provisionrv1.Network) (*provisionrv1.NetworkSpec, error)
	// Console returns the tail of the machine's console, at most [ConsoleLimit] bytes.
	Console(ctx context.Context, machineID, providerID string) (string, error)
	// Capabilities describes the provider. The result never changes.
	Capabilities() Capabilities
}

// LaunchRequest is the committed request and the user-data rendered from it, which holds the one-time token.
type LaunchRequest struct {
	Request  *provisionrv1.LaunchRequest
	UserData []byte
}

// Check returns Invalid for a request without a machine id, with too much user-data, or with a kept disk that it does not describe.
func (l LaunchRequest) Check(userDataLimit int) error {
	id := l.Request.GetMachineId()
	switch {
	case id == "":
		return Errorf(Invalid, "the launch request names no machine")
	case len(l.UserData) > userDataLimit:
		return Errorf(Invalid, "cannot launch machine %s: user-data has %d bytes, more than %d", id, len(l.UserData), userDataLimit)
	}
	for _, n := range l.Request.GetKeptDisks() {
		if n < 1 || int(n) > len(l.Request.GetHardware().GetDisks()) {
			return Errorf(Invalid, "cannot launch machine %s: the request has no disk %d to keep", id, n)
		}
	}
	return nil
}

// ListAll implements List for a provider that collects all instances before it yields any.
func ListAll(list func() ([]Instance, error)) iter.Seq2[Instance, error] {
	return func(yield func(Instance, error) bool) {
		all, err := list()
		if err != nil {
			yield(Instance{}, err)
			return
		}
		for _, i := range all {
			if !yield(i, nil) {
				return
			}
		}
	}
}

// SpotOrder returns the values of Choice.spot to offer for a wish, in order of preference.
func SpotOrder(w *provisionrv1.Wish) []bool {
	switch {
	case w.GetSpot() == nil:
		return []bool{false}
	case w.GetSpot().GetFallback():
		return []bool{true, false}
	}
	return []bool{true}
}

// WithImage returns a copy of the wish that asks for one image, as Choice.image names it.
func WithImage(w *provisionrv1.Wish, id string) *provisionrv1.Wish {
	w = proto.CloneOf(w)
	w.Image = &provisionrv1.Image{Id: id}
	return w
}

// ShutdownGrace is how long a guest gets to shut down and flush its kept disks. It is half of the time that Terminate may take.
const ShutdownGrace = time.Minute

// DiskKeeper is implemented by providers whose disks can outlive their machine.
//
// A kept disk belongs to a slot. Its tags identify it by cluster, LaunchRequest.slot and [DiskName]. For each entry of
// LaunchRequest.kept_disks, Launch attaches the existing disk of LaunchRequest.disk_set, and never one of another set. It creates one
// only if a complete search finds none, and in such a way that a repeated call finds it. Launch returns when all are attached. A disk
// is never created before its instance, because it would pin the slot to a zone that may have no capacity.
//
// Launch, Terminate and Prune never delete or recreate a kept disk. A disk that is too small is grown; other differences are
// ignored. If the disk is attached to another existing instance, Launch returns [Held] and names that instance. If two disks have
// the same identity, it returns Invalid and names both, for an operator to choose.
//
// Terminate leaves kept disks detached, and List does not show them.
type DiskKeeper interface {
	// KeptDisks returns the kept disks of a slot in all sets, or of the whole cluster if slot is "". An error does not mean that there
	// are none.
	KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error)
	// GrowKeptDisk enlarges the kept disk of a running machine, and returns when it has at least that size. It never shrinks or detaches
	// a disk, nor stops a machine. It returns Invalid if the provider cannot do that, and [Held] if it cannot yet.
	GrowKeptDisk(ctx context.Context, id string, gib uint32) error
	// DeleteKeptDisk deletes a kept disk and its data, at a user's request. Deleting an absent disk succeeds. It returns [Held] for
	// an attached disk, and Invalid for one that is not a kept disk of this cluster.
	DeleteKeptDisk(ctx context.Context, id string) error
}

// KeptDisks returns the kept disks of a slot, or of all slots for "". It returns none if p is not a DiskKeeper.
func KeptDisks(ctx context.Context, p Provider, slot string) ([]*provisionrv1.KeptDisk, error) {
	if keeper, ok := p.(DiskKeeper); ok {
		return keeper.KeptDisks(ctx, slot)
	}
	return nil, nil
}

// Identified is implemented by providers whose credentials or endpoint decide which account they reach.
type Identified interface {
	// Account returns an identifier, without secrets, of the account that List searches. The result is stored, so its format must never
	// change. Most calls are answered from memory.
	Account(ctx context.Context) (string, error)
}

// AccountOf returns the account that p reaches, or "" if p is not Identified.
func AccountOf(ctx context.Context, p Provider) (string, error) {
	if identified, ok := p.(Identified); ok {
		return identified.Account(ctx)
	}
	return "", nil
}

// Maintainer is implemented by providers with a setting that also applies to the instances that already exist. Plugins cannot be one.
type Maintainer interface {
	// Maintain applies the provider's settings to the instances of the latest List, without interrupting them. Only the leader calls it,
	// every few seconds, so it makes no API call while there is nothing to do, and itself waits before it retries a failure. A call that is
	// late, repeated or cut short must do no harm.
	Maintain(ctx context.Context) error
}

// FirewallGroups is implemented by providers that filter traffic outside the machines, as security groups do. There is one group for
// each pool, and the pool's machines belong to it from their launch on.
type FirewallGroups interface {
	// EnsureFirewall gives the pool's group exactly these rules and labels. If needed, it creates the group and the groups of the pools
	// that the rules name.
	EnsureFirewall(ctx context.Context, firewall Firewall) error
	// PlanFirewall returns the changes that EnsureFirewall would make. It may return QuotaExceeded if they cannot all be made.
	PlanFirewall(ctx context.Context, firewall Firewall) (FirewallPlan, error)
	// Firewalls returns the pools of this cluster that have a group.
	Firewalls(ctx context.Context) ([]string, error)
	// DeleteFirewall deletes the pool's group and the rules that refer to it. Deleting an absent group succeeds. It returns Unknown if
	// a machine still uses the group.
	DeleteFirewall(ctx context.Context, pool string) error
}

// Firewall specifies the traffic allowed to reach the machines of a pool. All else inbound is dropped, all outbound is allowed.
type Firewall struct {
	ClusterID, ClusterName, Pool string
	// Network that the group belongs to.
	Network *provisionrv1.Network
	// OtherNetworks is set while the pool is also in other networks of the account. EnsureFirewall is then called for each network with
	// the same rules, none of which names a pool, so one group may serve all networks. If OtherNetworks is not set, EnsureFirewall
	// deletes the pool's groups in other networks.
	OtherNetworks bool
	// Rules in order, without duplicates.
	Rules []FirewallRule
	// Labels become the group's tags, if the provider supports them.
	Labels map[string]string
	// Kept describes, for users, traffic that the machines accept but the group blocks, because groups have no deny rules.
	Kept []string
}

// Pools returns the pools whose groups the firewall needs, without duplicates: its own, then the sources of its rules.
func (f Firewall) Pools() []string {
	pools := []string{f.Pool}
	for _, r := range f.Rules {
		if r.Pool != "" && !slices.Contains(pools, r.Pool) {
			pools = append(pools, r.Pool)
		}
	}
	return pools
}

// Texts returns the rules as a set of strings, in the format of [FirewallRule.String].
func (f Firewall) Texts() map[string]bool {
	texts := make(map[string]bool, len(f.Rules))
	for _, r := range f.Rules {
		texts[r.String()] = true
	}
	return texts
}

// FirewallPlan is the difference between a group and a [Firewall].
type FirewallPlan struct {
	// Add and Remove hold rules as [FirewallRule.String] writes them, or in the cloud's terms if a FirewallRule cannot express them.
	Add, Remove []string
	// Notes are for users, such as the groups that would be created.
	Notes []string
}

// Differs reports whether a rule would change.
func (p FirewallPlan) Differs() bool { return len(p.Add)+len(p.Remove) > 0 }

// Lines describes the plan, with a sign before each rule.
func (p FirewallPlan) Lines() []string {
	lines := slices.Clone(p.Notes)
	for _, rule := range p.Add {
		lines = append(lines, "+ "+rule)
	}
	for _, rule := range p.Remove {
		lines = append(lines, "- "+rule)
	}
	return lines
}

// FirewallRule allows a protocol on ports from one source.
type FirewallRule struct {
	// Protocol is tcp, udp, icmp, icmp6, all, or the decimal number of another IP protocol.
	Protocol string
	// First and Last port; both are 0 where the protocol has none.
	First, Last uint16
	// From is a range of addresses; it is invalid where Pool is set.
	From netip.Prefix
	// Pool names the pool whose group is the source.
	Pool string
}

// Overlaps reports whether some packet may match both rules. A pool's machines may be in any range.
func (r FirewallRule) Overlaps(o FirewallRule) bool {
	protocols := r.Protocol == o.Protocol || r.Protocol == "all" || o.Protocol == "all"
	eitherHasNoPorts := r.Last == 0 || o.Last == 0
	rangesOverlap := r.First <= o.Last && o.First <= r.Last
	ports := eitherHasNoPorts || rangesOverlap
	switch {
	case !protocols || !ports:
		return false
	case r.Pool == "" && o.Pool == "":
		return r.From.Overlaps(o.From)
	}
	return r.Pool == "" || o.Pool == "" || r.Pool == o.Pool
}

// Protocol converts a cloud's name or number for a protocol to the form that [FirewallRule] uses, so that "esp" and "50" compare equal.
func Protocol(spelled string) string {
	spelled = strings.ToLower(spelled)
	if p, err := firewall.ParseProtocol(spelled); err == nil && spelled != "" {
		return string(p)
	}
	return spelled
}

// String formats the rule, such as "allow tcp 443 from pool web". The text is the same however a cloud represents "all ports".
func (r FirewallRule) String() string {
	from := "pool " + r.Pool
	if r.Pool == "" {
		from = r.From.String()
	}
	switch {
	// The rule has no ports, or covers all of them.
	case r.First == 0 && r.Last == 0, r.First <= 1 && r.Last == math.MaxUint16:
		return fmt.Sprintf("allow %s from %s", r.Protocol, from)
	case r.First == r.Last:
		return fmt.Sprintf("allow %s %d from %s", r.Protocol, r.First, from)
	}
	return fmt.Sprintf("allow %s %d-%d from %s", r.Protocol, r.First, r.Last, from)
}

// State of an instance.
type State string

// The states of an instance.
const (
	Starting State = "starting"
	Running  State = "running"
	Stopped  State = "stopped"
	// Gone instances are still listed by some clouds; they count as absent.
	Gone State = "gone"
)

// Instance is a machine as the provider reports it.
type Instance struct {
	MachineID  string
	ProviderID string
	State      State
	// Address is the primary address; the zero Addr while unknown.
	Address netip.Addr
	// Address6 is the IPv6 address of a dual-stack instance, otherwise the zero Addr.
	Address6 netip.Addr
	// Public is the public IPv4 address, or the zero Addr. Launch need not know it yet.
	Public netip.Addr
	// Notice is the cloud's announcement of an interruption or maintenance, or nil. If there are several, a notice for which
	// [TakesAway] is true takes precedence.
	Notice *provisionrv1.Notice
}

// Capabilities describe a provider to the control plane.
type Capabilities struct {
	// SettleWindow is how long after a launch attempt's deadline an instance may still appear.
	SettleWindow time.Duration
	// HostBound providers run on the host of the server that owns them.
	HostBound bool
	// UserDataLimit in bytes.
	UserDataLimit int
	// ManagedAddresses says that Provisionr assigns addresses within the network.
	ManagedAddresses bool
	// Adopted providers launch nothing: users join existing machines, without a deadline.
	Adopted bool
	// Ephemeral providers keep their machines in the memory of a server. A machine that they do not list is certainly gone.
	Ephemeral bool
	// Grouped tells other servers that a host-bound provider implements FirewallGroups.
	Grouped bool
	// Start says that the provider can start a stopped machine, as a [Starter].
	Start bool
	// ListPage is the page size of the provider's list API. Zero means that listing is free.
	ListPage int
	// CallsPerHour is how many API calls the cluster may make, if the provider has such a budget. Zero means no limit. With a budget,
	// the control loop has fewer calls in flight and spends at most a third of the budget on listing. It reckons each listing as one
	// call per page plus one.
	CallsPerHour int
}

// ConsoleLimit bounds the result of Console, in bytes.
const ConsoleLimit = 64 << 10

// ConsoleTail returns at most the last n bytes of console output as valid UTF-8.
func ConsoleTail(console string, n int) string {
	console = strings.ToValidUTF8(console, "\uFFFD")
	return strings.ToValidUTF8(console[max(0, len(console)-n):], "")
}
