package providertest

import (
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Config configures a run of the conformance suite against one provider.
type Config struct {
	// Name is the provider's kind, such as aws. The credential cases require it and expect it in their errors.
	Name string
	// New returns a fresh provider for a cluster, as after a restart: all providers of one cluster see the same machines. Required.
	New func(t *testing.T, cluster string) provider.Provider
	// Network of the machines. Default: 10.88.0.0/24, managed.
	Network *provisionrv1.Network
	// Wish describes the wanted machines, such as their hardware and image, for the provider to resolve into a concrete choice. The
	// suite fills in the cluster, pool, network and count. Default: Debian 12.
	Wish *provisionrv1.Wish
	// Typos are misspellings in Wish that the provider must reject. The suite adds a misspelt machine type itself.
	Typos []Typo
	// Prepare completes a launch request whose machine, cluster, slot, address and choice are set. Optional.
	Prepare func(*provider.LaunchRequest)
	// Many is the number of machines in the paging cases. Default: 1000; lower it only for slow clouds.
	Many int
	// Timeout bounds how long the provider may take until a call's effect shows in a list. Default: 60s.
	Timeout time.Duration
	// Reserved is how long a resource of a rejected launch, such as a network interface, may remain in the cloud. By default nothing
	// may remain.
	Reserved time.Duration
	// Public makes the case Life ask for a public address, although Wish does not.
	Public bool
	// RangesOnly says that firewall groups have only address ranges as sources. The firewall cases then expect no rules for pools,
	// and the provider's own tests must call [Packets].
	RangesOnly bool
	// Cloud lets the suite set up each case. A case with a missing control must be listed in Without.
	Cloud Controls
	// Without maps excluded cases to the reason, which docs/contributing/providers.md repeats.
	Without map[Case]string
}

// Typo is a misspelt name in a request for machines.
type Typo struct {
	// Name says what is misspelt, such as "an image".
	Name string
	// Change misspells it.
	Change func(*provisionrv1.Wish)
	// Nearest is the suggestion that the error must contain.
	Nearest string
}

// Op names the provider's call that a control applies to.
type Op string

// The mutating calls of a provider. If one makes several API calls, the control applies to the call that makes the change.
const (
	LaunchOp    Op = "launch"
	TerminateOp Op = "terminate"
	FirewallOp  Op = "firewall"
)

// Controls manipulate the cloud directly, bypassing the provider. Each is optional, and undoes lasting changes with t.Cleanup.
type Controls struct {
	// Capacity limits the cloud's capacity to the given number of further machines.
	Capacity func(t *testing.T, more int)
	// Quota limits the account's quota to the given number of further machines.
	Quota func(t *testing.T, more int)
	// Throttle rate-limits the next calls. after is the wait to advertise, if the API supports that.
	Throttle func(t *testing.T, calls int, after time.Duration)
	// LoseResponse lets the next call of this kind take effect, but drops its response.
	LoseResponse func(t *testing.T, op Op)
	// Fail lets skip calls pass, then fails the given number with a server error and no effect. A negative number fails all further
	// calls.
	Fail func(t *testing.T, skip, calls int)
	// Watch calls f before the cloud handles each request, until stop is called. f may block.
	Watch func(t *testing.T, f func()) (stop func())
	// Calls returns how many calls the cloud has received. Limited returns how many have passed through the provider's rate limiter.
	Calls   func() uint64
	Limited func(p provider.Provider) uint64
	// Fill creates n machines of a cluster as cheaply as possible, and returns their IDs and a function that removes them.
	Fill func(t *testing.T, cluster string, n int) (machineIDs []string, empty func())
	// Duplicate makes a second instance with the tags of the machine's first, as a cloud without idempotency does.
	Duplicate func(t *testing.T, cluster, machineID string)
	// Leftover creates a resource without an instance, such as a port or a disk, as an interrupted launch would.
	Leftover func(t *testing.T, cluster, machineID string)
	// Twin creates a detached disk with the same tags as a kept disk, as restoring a snapshot might, and returns its ID. It is not
	// needed if the provider identifies disks by a unique name.
	Twin func(t *testing.T, cluster string, of *provisionrv1.KeptDisk) string
	// PowerCuts returns how many machines were deleted without a clean shutdown. It is not needed if the cloud always shuts a machine
	// down before deleting it.
	PowerCuts func() int
	// Sent returns the image, type, zone, network, subnet, groups and spot setting of the machine's create request. Fields that the
	// API lacks are empty.
	Sent func(t *testing.T, machineID string) *provisionrv1.Choice
	// Restarts returns how often the cloud has restarted the machine. If it is nil, the provider's own tests must verify restarts.
	Restarts func(machineID string) int
	// PowerOff does what the machine's own poweroff command would.
	PowerOff func(t *testing.T, cluster, machineID string)
	// Stored counts the images and snapshots that calls have made and that still exist, whatever their tags. No case requires it.
	Stored func() int
	// Rules returns the rules of a pool's firewall group in any order, and whether the group exists. A source that is another group is
	// given as that group's pool.
	Rules func(t *testing.T, cluster, pool string) (rules []provider.FirewallRule, ok bool)
	// AddRule adds a rule to a pool's group, as a person might by hand.
	AddRule func(t *testing.T, cluster, pool string, rule provider.FirewallRule)
	// NoCredentials and WrongCredentials return a provider with missing or invalid credentials.
	NoCredentials    func(t *testing.T, cluster string) provider.Provider
	WrongCredentials func(t *testing.T, cluster string) provider.Provider
	// Secrets must not be in any error.
	Secrets []string
}

// KeptDisks returns the cases that apply only to providers whose disks can outlive their machine.
func KeptDisks() []Case {
	return []Case{KeptDisk, HeldDisk, DiskSets, GrownDisk, DiskZone, TwinDisks, CleanShutdown, KeptDiskFaults}
}

// Cases returns all cases, in the order in which they run.
func Cases() (all []Case) {
	for _, test := range new(run).tests() {
		all = append(all, test.name)
	}
	return all
}

// Case names a case of the suite.
type Case string

// The cases. Those above the blank line need no controls.
const (
	Capabilities     Case = "Capabilities"
	Network          Case = "Network"
	AbsentIsSuccess  Case = "AbsentIsSuccess"
	Cancelled        Case = "Cancelled"
	UserDataLimit    Case = "UserDataLimit"
	Life             Case = "Life"
	Restart          Case = "Restart"
	ConcurrentLaunch Case = "ConcurrentLaunch"
	CutOffLaunch     Case = "CutOffLaunch"
	TagIsolation     Case = "TagIsolation"
	LateLaunch       Case = "LateLaunch"
	PruneKeeps       Case = "PruneKeeps"
	ResolveHardware  Case = "ResolveHardware"
	ResolveType      Case = "ResolveType"
	ResolveSpot      Case = "ResolveSpot"
	ResolveTypos     Case = "ResolveTypos"
	KeptDisk         Case = "KeptDisk"
	HeldDisk         Case = "HeldDisk"
	DiskSets         Case = "DiskSets"
	GrownDisk        Case = "GrownDisk"
	DiskZone         Case = "DiskZone"
	TwinDisks        Case = "TwinDisks"
	CleanShutdown    Case = "CleanShutdown"

	Start              Case = "Start"
	KeptDiskFaults     Case = "KeptDiskFaults"
	LostLaunch         Case = "LostLaunch"
	LostTerminate      Case = "LostTerminate"
	CancelAtEachCall   Case = "CancelAtEachCall"
	FailAtEachCall     Case = "FailAtEachCall"
	Pagination         Case = "Pagination"
	BrokenList         Case = "BrokenList"
	PartialBatch       Case = "PartialBatch"
	QuotaTyped         Case = "QuotaTyped"
	ResolveQuota       Case = "ResolveQuota"
	QuotaCountsOnce    Case = "QuotaCountsOnce"
	Throttling         Case = "Throttling"
	OrphanSweep        Case = "OrphanSweep"
	DuplicatesPruned   Case = "DuplicatesPruned"
	SendsChoice        Case = "SendsChoice"
	NoCallUnlimited    Case = "NoCallUnlimited"
	MissingCredentials Case = "MissingCredentials"
	RefusedCredentials Case = "RefusedCredentials"
	FirewallConverges  Case = "FirewallConverges"
	FirewallPlan       Case = "FirewallPlan"
	FirewallDelete     Case = "FirewallDelete"
	FirewallLost       Case = "FirewallLost"
)
