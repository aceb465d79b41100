package sim

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// Cloud is a simulated cloud account with the machines of any number of clusters. Set its fields before use; all methods may be called
// concurrently. The zero value is ready.
type Cloud struct {
	// Seed of all randomness.
	Seed uint64
	// Latency is how long each call takes, half of it before it acts. Zero: none.
	Latency time.Duration
	// LaunchLatency is an additional delay before a launch takes effect.
	LaunchLatency time.Duration
	// TargetsLatency is an additional delay for reading a load balancer's group, in nanoseconds.
	TargetsLatency atomic.Int64
	// Lag is the longest time until a launch or termination shows in lists. Zero: at once.
	Lag time.Duration
	// Capabilities of its providers; UserDataLimit 0 is 16 KiB, and ListPage 0 lists everything in one call.
	Capabilities provider.Capabilities
	// CannotStart makes its providers say that they cannot start stopped machines, whatever Capabilities says.
	CannotStart bool
	// Limits are the token buckets of the API by op; calls beyond them are refused, and the limiter that all providers of this Cloud
	// share respects them. Nil: no limits.
	Limits map[string]provider.Bucket
	// CallsPerSecond bounds all calls together in the limiter. Zero: no bound.
	CallsPerSecond float64
	// FaultRate is the share of calls that fail, half of them after they have acted.
	FaultRate float64
	// ReclaimPerHour is the share of spot machines that are reclaimed in an hour.
	ReclaimPerHour float64
	// UnlistedNotice, if set, is how long before a spot machine is reclaimed that the machine gets a notice, which lists do not show,
	// as on Azure. Zero: the notice comes two minutes ahead, and lists show it too.
	UnlistedNotice time.Duration
	// Boot runs a machine until ctx ends, which is when the machine is halted or deleted. Its error goes to the console,
	// and the machine is stopped. Nil: machines do nothing.
	Boot func(ctx context.Context, m Machine) error
	// BootTime is how long a machine takes until Boot is called.
	BootTime time.Duration

	machines sync.WaitGroup

	mu        sync.Mutex
	limiter   *provider.Limiter
	buckets   map[string]*bucket
	instances map[string]*Instance
	// byMachine has the provider ids of each machine's instances, in order.
	byMachine map[machineKey][]string
	// stillListed has the deleted instances that lists still show because of Lag.
	stillListed []*Instance
	// terminated has the machines that cannot be launched again. terminationOrder is for dropping the oldest.
	terminated       map[machineKey]bool
	terminationOrder []machineKey
	leftovers        map[machineKey]*Instance
	disks            map[string]keptDisk
	groups           map[groupKey]*group
	baked            map[string]*bakedImage
	targets          map[targetKey]target
	// builds holds the builds of each image that SetBuilds has changed.
	builds          map[string][]string
	usedAddresses   map[netip.Addr]bool
	nextAddress     netip.Addr
	serial          int
	launches        map[string]int
	capacity        map[place]int
	quota           *int // nil: unlimited
	fault           func(op, machineID string) error
	callsToThrottle int
	throttleDelay   time.Duration
	calls           map[string]uint64
	faultDraws      map[string]uint64
	closed          bool
}

// lock locks mu. Its first call makes the maps, so that the zero Cloud is ready.
func (c *Cloud) lock() {
	c.mu.Lock()
	if c.instances != nil {
		return
	}
	c.buckets = map[string]*bucket{}
	c.instances = map[string]*Instance{}
	c.byMachine = map[machineKey][]string{}
	c.terminated = map[machineKey]bool{}
	c.leftovers = map[machineKey]*Instance{}
	c.disks = map[string]keptDisk{}
	c.groups = map[groupKey]*group{}
	c.baked = map[string]*bakedImage{}
	c.targets = map[targetKey]target{}
	c.builds = map[string][]string{}
	c.usedAddresses = map[netip.Addr]bool{}
	c.launches = map[string]int{}
	c.capacity = map[place]int{}
	c.calls = map[string]uint64{}
	c.faultDraws = map[string]uint64{}
}

type machineKey struct{ cluster, machine string }

// Machine is the information available to a machine at boot.
type Machine struct {
	Request  *provisionrv1.LaunchRequest
	UserData []byte
	Address  netip.Addr
	// Restarted receives a value when the provider restarts the machine. The Boot call keeps running, because its in-memory state is
	// the machine's simulated disk.
	Restarted <-chan struct{}
	// Off reports whether the machine is switched off: see [Cloud.PowerOff].
	Off func() bool
	// NoticeAt is when the machine's metadata service announces that it will be reclaimed at ReclaimAt. Zero: never.
	NoticeAt, ReclaimAt time.Time
}

// Instance is a machine of a Cloud.
type Instance struct {
	provider.Instance
	Cluster  string
	Request  *provisionrv1.LaunchRequest
	UserData []byte
	Console  string
	// Reclaimed is when a spot machine will be reclaimed, or the zero time if that is not scheduled.
	Reclaimed time.Time
	// Restarts counts how often the provider has restarted it.
	Restarts int
	// Broken makes Start fail. It is set when the instance's Boot call ends, because the simulated disk is then lost.
	Broken bool

	// Lists show the instance from visible until hidden.
	visible, hidden time.Time
	// stop cancels the instance's Boot call, if any.
	stop      context.CancelFunc
	reclaim   *time.Timer
	restarted chan struct{}
}

// SetFault installs a hook that may fail a call. It is called with the op before the call takes effect, and with "lost-" plus the op
// afterwards. The ops are list, find, launch, terminate, start, restart, prune, network, console, resolve, groups, firewall,
// delete-firewall, capture, images, delete-image, disks, attach, grow-disk, delete-disk, targets and change-target. An error for the op
// "health" fails a load balancer's health check. A nil f removes the hook. f must not call the cloud.
func (c *Cloud) SetFault(f func(op, machineID string) error) {
	c.lock()
	defer c.mu.Unlock()
	c.fault = f
}

// Throttle rejects the next calls as rate-limited, asking the caller to wait for after.
func (c *Cloud) Throttle(calls int, after time.Duration) {
	c.lock()
	defer c.mu.Unlock()
	c.callsToThrottle, c.throttleDelay = calls, after
}

// SetCapacity bounds how many machines there may be in a zone and of a type; "" stands for all of them. A negative bound means
// unlimited.
func (c *Cloud) SetCapacity(zone, machineType string, machines int) {
	c.lock()
	defer c.mu.Unlock()
	if machines < 0 {
		delete(c.capacity, place{zone, machineType})
		return
	}
	c.capacity[place{zone, machineType}] = machines
}

// SetQuota bounds how many machines the account may have. A negative bound means unlimited.
func (c *Cloud) SetQuota(machines int) {
	c.lock()
	defer c.mu.Unlock()
	c.quota = nil
	if machines >= 0 {
		c.quota = &machines
	}
}

// Calls returns the number of API calls for op, or for all ops if op is "". Rejected calls are included.
func (c *Cloud) Calls(op string) uint64 {
	c.lock()
	defer c.mu.Unlock()
	if op != "" {
		return c.calls[op]
	}
	var sum uint64
	for _, n := range c.calls {
		sum += n
	}
	return sum
}

// Instances returns copies of all instances, sorted by provider id.
func (c *Cloud) Instances() []Instance {
	c.lock()
	defer c.mu.Unlock()
	all := make([]Instance, 0, len(c.instances))
	for _, i := range c.instances {
		all = append(all, *i)
	}
	slices.SortFunc(all, func(a, b Instance) int { return cmp.Compare(a.ProviderID, b.ProviderID) })
	return all
}

// Launched returns how many instances were ever made for the machine.
func (c *Cloud) Launched(machineID string) int {
	c.lock()
	defer c.mu.Unlock()
	return c.launches[machineID]
}

// Change calls change on a machine's instance, if it has one, and removes the instance if change returns true. An instance that is
// no longer Running is halted.
func (c *Cloud) Change(machineID string, change func(*Instance) (remove bool)) {
	c.lock()
	defer c.mu.Unlock()
	for key, ids := range c.byMachine {
		if key.machine != machineID {
			continue
		}
		i := c.instances[ids[0]]
		if change(i) {
			c.remove(i, false)
		} else if i.State != provider.Running {
			i.halt()
		}
		return
	}
}

// Close halts all machines and waits for them. Later launches are refused.
func (c *Cloud) Close() {
	c.lock()
	c.closed = true
	for _, i := range c.instances {
		i.halt()
	}
	c.mu.Unlock()
	c.machines.Wait()
}

// halt cancels an instance's Boot call and reclaim timer.
func (i *Instance) halt() {
	if i.stop != nil {
		i.stop()
		i.Broken = true
	}
	if i.reclaim != nil {
		i.reclaim.Stop()
	}
}

// Provider returns the provider of one cluster.
func (c *Cloud) Provider(cluster string) *Provider {
	c.lock()
	defer c.mu.Unlock()
	if c.limiter == nil {
		c.limiter = provider.NewLimiter(provider.Bucket{Size: 1, Rate: c.CallsPerSecond}, c.Limits)
	}
	p := &Provider{cloud: c, cluster: cluster, limiter: c.limiter}
	p.Imager = &driver.Imager{Open: driver.Opened[driver.ImageAPI](imageAPI{p}), Cluster: cluster, Poll: time.Second}
	p.FirewallGroups = &driver.Groups[rule]{Open: driver.Opened[driver.GroupAPI[rule]](groupAPI{p})}
	return p
}
