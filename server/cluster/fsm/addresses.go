package fsm

import (
	"fmt"
	"net/netip"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// assignAddress allocates a free address of a managed network (one whose addresses Provisionr assigns) to a machine.
func (a *applier) assignAddress(network *provisionrv1.Network, machine string) (string, *errs.Error) {
	free, err := a.FreeAddress(network)
	if err != nil {
		return "", err
	}
	return a.claimAddress(network.GetMetadata().GetName(), free, machine)
}

// claimAddress records that a machine has an address. It fails if another machine has it.
func (a *applier) claimAddress(network string, addr netip.Addr, machine string) (string, *errs.Error) {
	address := addr.String()
	present := a.Claim(network, address)
	switch holder := present.GetMachine(); {
	case holder == machine:
		return address, nil
	case holder != "":
		return "", errs.New(errs.Conflict, "address %s of network %s is machine %s's", address, network, a.nameInErrors(holder)).
			WithHint("an address is free when its last machine is gone")
	}
	if other := a.HolderElsewhere(network, address, machine); other != "" {
		return "", errs.New(errs.Conflict, "address %s is machine %s's in another network: it can have one name only", address, a.nameInErrors(other)).
			WithHint("networks that have addresses in common cannot be in one cluster")
	}
	m := &provisionrv1.Metadata{Name: network + "/" + address, Generation: 1, Version: a.version, Created: a.now}
	if present != nil {
		m.Created = present.GetMetadata().GetCreated()
	}
	a.Put(&provisionrv1.AddressClaim{Metadata: m, Network: network, Address: address, Machine: machine})
	a.dnsChanged = true
	return address, nil
}

// releaseAddresses frees a machine's addresses. In a managed network the released claims stay, so that those addresses are reused last.
// In other networks they are deleted, or they would accumulate.
func (a *applier) releaseAddresses(machine string) {
	for claim := range a.ClaimsOf(machine) {
		a.releaseAddress(claim, machine)
	}
}

// releaseAddress takes one address from a machine, if the claim is the machine's.
func (a *applier) releaseAddress(claim *provisionrv1.AddressClaim, machine string) {
	if claim.GetMachine() != machine {
		return
	}
	a.dnsChanged = true
	if !a.Network(claim.GetNetwork()).GetSpec().GetManaged() {
		a.Delete(claim)
		return
	}
	free := proto.CloneOf(claim)
	free.Machine = ""
	free.Released = a.version.GetIndex()
	free.Metadata.Version = a.version
	a.Put(free)
}

// setAddresses records the addresses that the provider gave a machine. Empty arguments change nothing.
func (a *applier) setAddresses(m *provisionrv1.Machine, address, address6 string) *errs.Error {
	if address != "" {
		if err := a.setAddress(m, address); err != nil {
			return err
		}
	}
	if address6 == "" {
		return nil
	}
	addr, err := netip.ParseAddr(address6)
	if err != nil || addr.Zone() != "" || !addr.Is6() || addr.Is4In6() {
		return errs.New(errs.Invalid, "machine %s: %q is not an IPv6 address", m.GetMetadata().GetName(), clip(address6, maxName))
	}
	if addr.String() == m.GetStatus().GetAddress6() || addr.String() == m.GetStatus().GetAddress() {
		return nil
	}
	if a.Network(m.GetSpec().GetNetwork()).GetSpec().GetManaged() {
		return errs.New(errs.Conflict, "machine %s is in a managed network, the provider says that it has %s", m.GetMetadata().GetName(), addr)
	}
	claimed, refused := a.exchangeAddress(m, m.GetStatus().GetAddress6(), addr)
	if refused != nil {
		return refused
	}
	m.Status.Address6 = claimed
	return nil
}

// setAddress records the address that the provider gave a machine. In a managed network it must be the assigned one.
func (a *applier) setAddress(m *provisionrv1.Machine, address string) *errs.Error {
	id := m.GetMetadata().GetName()
	addr, parseErr := netip.ParseAddr(address)
	if parseErr != nil || addr.Zone() != "" {
		return errs.New(errs.Invalid, "machine %s: %q is not an address", id, clip(address, maxName))
	}
	addr = addr.Unmap()
	if addr.String() == m.GetStatus().GetAddress() {
		return nil
	}
	if a.Network(m.GetSpec().GetNetwork()).GetSpec().GetManaged() {
		return errs.New(errs.Conflict, "machine %s has the assigned address %s, the provider says %s", id, m.GetStatus().GetAddress(), addr)
	}
	// The additional IPv6 address becomes the main address.
	if addr.String() == m.GetStatus().GetAddress6() {
		m.Status.Address6 = ""
	}
	claimed, err := a.exchangeAddress(m, m.GetStatus().GetAddress(), addr)
	if err != nil {
		return err
	}
	m.Status.Address = claimed
	return nil
}

// exchangeAddress claims addr for a machine and releases its previous address, if any.
func (a *applier) exchangeAddress(m *provisionrv1.Machine, before string, addr netip.Addr) (string, *errs.Error) {
	id, domain := m.GetMetadata().GetName(), m.GetSpec().GetNetwork()
	if domain == "" {
		domain = state.ProviderDomain(m.GetSpec().GetProvider())
	}
	if before != "" {
		a.releaseAddress(a.Claim(domain, before), id)
	}
	return a.claimAddress(domain, addr, id)
}

// adoptMachine records the address of an existing host that an operator is putting into a pool. The address can be changed until the
// host's agent joins the cluster.
func (a *applier) adoptMachine(c *raftlogv1.AdoptMachine) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot, phase := m.GetSpec().GetSlot(), m.GetStatus().GetPhase()
	isStarting := phase == provisionrv1.Phase_PHASE_LAUNCHING || phase == provisionrv1.Phase_PHASE_BOOTING
	hasJoined := m.GetStatus().GetKeyFingerprint() != ""
	if !isStarting || hasJoined {
		return errs.New(errs.Conflict, "%s (%s) is %s: only a machine that has not joined yet can be adopted", slot, c.GetId(), state.PhaseName(phase)).
			WithHint("to replace the machine, delete it first: its slot then waits for another")
	}
	addr, parseErr := netip.ParseAddr(c.GetAddress())
	network := a.Network(m.GetSpec().GetNetwork())
	if parsed, err := state.RangeOf(network); parseErr == nil && network != nil && err == nil && !parsed.Usable(addr.Unmap()) {
		return errs.New(errs.Invalid, "no machine of network %s (%s) can have the address %s", network.GetMetadata().GetName(), parsed.Prefix, addr).
			WithHint("give the machine's own address within its network")
	}
	before := m.GetStatus().GetAddress()
	if err := a.setAddress(m, c.GetAddress()); err != nil {
		return err
	}
	if m.GetStatus().GetAddress() == before {
		return nil
	}
	a.Put(m)
	a.record(event.MachineAdopted.New(m, fmt.Sprintf("%s will be the machine at %s", slot, m.GetStatus().GetAddress())))
	return nil
}
