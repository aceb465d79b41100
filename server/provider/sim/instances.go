package sim

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// maxTerminated is how many terminated machines are remembered.
	maxTerminated = 1 << 17
	// defaultNoticePeriod is how long before a spot machine is reclaimed its notice appears (EC2: two minutes).
	defaultNoticePeriod = 2 * time.Minute
)

// instancesOf returns the instances of a machine, in the order in which they were made.
func (c *Cloud) instancesOf(key machineKey) []*Instance {
	var all []*Instance
	for _, id := range c.byMachine[key] {
		all = append(all, c.instances[id])
	}
	return all
}

// create returns the machine's instance, creating it if needed.
func (c *Cloud) create(cluster string, r provider.LaunchRequest) (provider.Instance, error) {
	key := machineKey{cluster, r.Request.GetMachineId()}
	if instances := c.instancesOf(key); len(instances) > 0 {
		return instances[0].Instance, nil
	}
	choice := r.Request.GetChoice()
	switch {
	case c.closed:
		return provider.Instance{}, provider.Errorf(provider.Unknown, "the simulated cloud is closed")
	case c.terminated[key]:
		return provider.Instance{}, provider.Errorf(provider.Unknown, "machine %s was terminated: its token cannot launch another", key.machine)
	}
	if err := c.check(choice); err != nil {
		return provider.Instance{}, err
	}
	if err := c.checkCapacity(choice); err != nil {
		return provider.Instance{}, err
	}
	address, err := c.address(r.Request)
	if err != nil {
		return provider.Instance{}, err
	}
	return c.add(key, r, address).Instance, nil
}

// add creates an instance without any checks.
func (c *Cloud) add(key machineKey, r provider.LaunchRequest, address netip.Addr) *Instance {
	c.serial++
	now := time.Now()
	i := &Instance{
		Cluster: key.cluster, Request: proto.CloneOf(r.Request), UserData: slices.Clone(r.UserData), Console: "booting " + key.machine + "\n",
		Instance: provider.Instance{MachineID: key.machine, ProviderID: fmt.Sprintf("i-%08d", c.serial), State: provider.Running, Address: address},
	}
	i.Public, _ = netip.ParseAddr(r.Request.GetPublicAddress())
	if !i.Public.IsValid() && r.Request.GetPlacement().GetPublicAddress() {
		i.Public = netip.AddrFrom4([4]byte{198, 18, byte(c.serial >> 8), byte(c.serial)}) // Reserved for tests by RFC 2544.
	}
	i.visible = now.Add(c.lag(i, "visible"))
	c.instances[i.ProviderID] = i
	c.byMachine[key] = append(c.byMachine[key], i.ProviderID)
	c.launches[key.machine]++
	// Give a spot machine a random lifetime, after which the cloud reclaims it.
	if r.Request.GetChoice().GetSpot() && c.ReclaimPerHour > 0 {
		lifetime := time.Duration(c.random("reclaim", key.machine).ExpFloat64() / c.ReclaimPerHour * float64(time.Hour))
		lifetime = min(lifetime, 1000*time.Hour) + c.noticePeriod()
		i.Reclaimed = now.Add(lifetime)
		i.reclaim = time.AfterFunc(lifetime, func() {
			c.lock()
			defer c.mu.Unlock()
			c.remove(i, true)
		})
	}
	if c.Boot != nil {
		var ctx context.Context
		ctx, i.stop = context.WithCancel(context.Background())
		i.restarted = make(chan struct{}, 1)
		machine := Machine{Request: proto.CloneOf(i.Request), UserData: i.UserData, Address: address, Restarted: i.restarted}
		machine.Off = func() bool { return c.isOff(i) }
		if !i.Reclaimed.IsZero() {
			machine.NoticeAt, machine.ReclaimAt = i.Reclaimed.Add(-c.noticePeriod()), i.Reclaimed
		}
		c.machines.Go(func() { c.runMachine(ctx, i, machine) })
	}
	return i
}

// noticePeriod returns how long before it is reclaimed a spot machine gets its notice.
func (c *Cloud) noticePeriod() time.Duration { return cmp.Or(c.UnlistedNotice, defaultNoticePeriod) }

// runMachine boots a machine, and marks it as stopped if Boot returns.
func (c *Cloud) runMachine(ctx context.Context, i *Instance, m Machine) {
	if wait(ctx, c.BootTime) != nil {
		return
	}
	err := c.Boot(ctx, m)
	if ctx.Err() != nil {
		return
	}
	c.lock()
	defer c.mu.Unlock()
	i.Console += fmt.Sprintf("the machine halted: %v\n", err)
	i.Console = i.Console[max(0, len(i.Console)-provider.ConsoleLimit):]
	i.State, i.Broken = provider.Stopped, true
}

// remove deletes an instance. If terminate is set, the machine cannot be launched again.
func (c *Cloud) remove(i *Instance, terminate bool) {
	// The instance has already been removed.
	if c.instances[i.ProviderID] != i {
		return
	}
	i.halt()
	key := machineKey{i.Cluster, i.MachineID}
	delete(c.instances, i.ProviderID)
	c.byMachine[key] = slices.DeleteFunc(c.byMachine[key], func(id string) bool { return id == i.ProviderID })
	if len(c.byMachine[key]) == 0 {
		delete(c.byMachine, key)
	}
	delete(c.usedAddresses, i.Address)
	// Simulate eventual consistency: lists keep showing the deleted instance for a while.
	if lag := c.lag(i, "hidden"); lag > 0 {
		i.hidden = time.Now().Add(lag)
		c.stillListed = append(c.stillListed, i)
	}
	if terminate {
		c.markTerminated(key)
	}
}

// markTerminated prevents further launches of a machine.
func (c *Cloud) markTerminated(key machineKey) {
	if c.terminated[key] {
		return
	}
	c.terminated[key] = true
	c.terminationOrder = append(c.terminationOrder, key)
	if len(c.terminationOrder) > maxTerminated {
		delete(c.terminated, c.terminationOrder[0])
		c.terminationOrder = c.terminationOrder[1:]
	}
}

// lag returns the random delay until lists show an event of the instance, "visible" or "hidden".
func (c *Cloud) lag(i *Instance, event string) time.Duration {
	if c.Lag <= 0 {
		return 0
	}
	return time.Duration(c.random("lag", event, i.MachineID, i.ProviderID).Float64() * float64(c.Lag))
}

// page returns the cluster's currently visible instances with ids greater than after.
func (c *Cloud) page(cluster, after string, size int) (page []provider.Instance, more bool) {
	now := time.Now()
	c.stillListed = slices.DeleteFunc(c.stillListed, func(i *Instance) bool { return !now.Before(i.hidden) })
	var shown []provider.Instance
	show := func(i *Instance) {
		if i.Cluster != cluster || i.ProviderID <= after || now.Before(i.visible) {
			return
		}
		listed := i.Instance
		noticeDue := !i.Reclaimed.IsZero() && !now.Before(i.Reclaimed.Add(-defaultNoticePeriod))
		// If UnlistedNotice is set, only the machine itself gets the notice, as on Azure.
		if noticeDue && listed.Notice == nil && c.UnlistedNotice == 0 {
			listed.Notice = &provisionrv1.Notice{Kind: "spot", At: timestamppb.New(i.Reclaimed), Message: "the capacity is reclaimed"}
		}
		shown = append(shown, listed)
	}
	for _, i := range c.instances {
		show(i)
	}
	for _, i := range c.stillListed {
		show(i)
	}
	for _, i := range c.leftovers {
		show(i)
	}
	slices.SortFunc(shown, func(a, b provider.Instance) int { return cmp.Compare(a.ProviderID, b.ProviderID) })
	if size > 0 && len(shown) > size {
		return shown[:size], true
	}
	return shown, false
}

// address returns the address that the request names, or a free one of its network.
func (c *Cloud) address(r *provisionrv1.LaunchRequest) (netip.Addr, error) {
	if text := r.GetAddress(); text != "" {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return netip.Addr{}, provider.Errorf(provider.Invalid, "cannot use address: %w", err)
		}
		return a, nil
	}
	if err := checkNetwork(r.GetChoice().GetNetwork()); err != nil {
		return netip.Addr{}, err
	}
	a := c.nextAddress
	for range len(c.usedAddresses) + 2 {
		if !defaultRange.Contains(a) {
			a = defaultRange.Addr().Next().Next() // the first after the gateway
		}
		if !c.usedAddresses[a] {
			c.usedAddresses[a], c.nextAddress = true, a.Next()
			return a, nil
		}
		a = a.Next()
	}
	return netip.Addr{}, provider.Errorf(provider.NoCapacity, "network %s has no free address", defaultNetwork)
}

// Add creates machines directly, ignoring capacity and quota.
func (c *Cloud) Add(cluster string, requests ...*provisionrv1.LaunchRequest) {
	c.lock()
	defer c.mu.Unlock()
	for _, r := range requests {
		address, _ := c.address(r) // on an error, the machine is listed without an address
		c.add(machineKey{cluster, r.GetMachineId()}, provider.LaunchRequest{Request: r}, address)
	}
}

// Remove deletes machines of a cluster without any call; lists show it at once.
func (c *Cloud) Remove(cluster string, machineIDs ...string) {
	c.lock()
	defer c.mu.Unlock()
	for _, id := range machineIDs {
		for _, i := range c.instancesOf(machineKey{cluster, id}) {
			c.remove(i, true)
		}
	}
	c.stillListed = nil
}

// Duplicate makes a second instance of a machine, as a cloud without idempotency tokens might. It does nothing if there is none.
func (c *Cloud) Duplicate(cluster, machineID string) {
	c.lock()
	defer c.mu.Unlock()
	key := machineKey{cluster, machineID}
	if instances := c.instancesOf(key); len(instances) > 0 {
		c.add(key, provider.LaunchRequest{Request: instances[0].Request, UserData: instances[0].UserData}, instances[0].Address)
	}
}

// Leave creates a leftover disk, as an interrupted launch would.
func (c *Cloud) Leave(cluster, machineID string) {
	c.lock()
	defer c.mu.Unlock()
	c.serial++
	c.leftovers[machineKey{cluster, machineID}] = &Instance{Cluster: cluster, Instance: provider.Instance{
		MachineID: machineID, ProviderID: fmt.Sprintf("disk-%08d", c.serial), State: provider.Stopped,
	}}
}
