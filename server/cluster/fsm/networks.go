package fsm

import (
	"net/netip"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// applyNetwork creates or updates a network. Updates come from users, and from providers that fill in values that the user omitted.
// Only a provider's update sets Written, which preserves the spec as the user wrote it.
func (a *applier) applyNetwork(wanted *provisionrv1.Network, uid string) *errs.Error {
	name := wanted.GetMetadata().GetName()
	present := a.Network(name)
	byUser := wanted.GetWritten() == nil
	wanted = state.WithProviderValues(present, wanted)
	change, m, err := a.mergeMetadata("network", wanted.GetMetadata(), present.GetMetadata(), uid, sameNetwork(wanted, present))
	if err != nil || change == unchanged {
		return err
	}
	parsed, err := state.RangeOf(wanted)
	if err != nil {
		return err
	}
	if err := rules.Reverse(wanted, parsed); err != nil {
		return err
	}
	if err := a.checkLast(func() *errs.Error { return rules.Overlap(&a.Snapshot, "network", name, parsed.Prefix) }); err != nil {
		return err
	}
	if present == nil && atLimit(a.Networks(), maxObjects) {
		return errTableFull("networks", maxObjects)
	}
	if present != nil {
		if err := a.checkAddressesFit(present, wanted, parsed); err != nil {
			return err
		}
	}
	if byUser && present != nil {
		a.pinSettings(present, wanted)
	}
	a.Put(&provisionrv1.Network{
		ApiVersion: wanted.GetApiVersion(), Kind: wanted.GetKind(), Metadata: m, Spec: wanted.GetSpec(), Written: wanted.GetWritten(),
		HostRoutes: a.HostRoutes(present, wanted),
	})
	a.dnsChanged = true
	a.changeEvent(change, "Network", name, event.NetworkCreated, event.NetworkChanged)
	return nil
}

// sameNetwork reports whether two networks have equal specs. If both record the spec as the user wrote it (Written), those must be
// equal too.
func sameNetwork(a, b *provisionrv1.Network) bool {
	return proto.Equal(a.GetSpec(), b.GetSpec()) && (a.GetWritten() == nil || b.GetWritten() == nil || proto.Equal(a.GetWritten(), b.GetWritten()))
}

// checkAddressesFit refuses a change that would take an address from a machine, and drops free claims outside the new range.
func (a *applier) checkAddressesFit(present, wanted *provisionrv1.Network, parsed state.Range) *errs.Error {
	name := present.GetMetadata().GetName()
	for claim := range a.Claims(name) {
		addr, err := netip.ParseAddr(claim.GetAddress())
		// The range does not apply to an additional IPv6 address.
		isExtraIPv6 := addr.Is6() && parsed.Prefix.Addr().Is4()
		if err == nil && (parsed.Usable(addr) || isExtraIPv6) {
			continue
		}
		if claim.GetMachine() != "" {
			return errs.New(errs.Conflict, "network %s: machine %s has the address %s", name, a.nameInErrors(claim.GetMachine()), claim.GetAddress()).
				WithHint("the range and gateway of a network with machines cannot change so that an address falls out of use")
		}
		a.Delete(claim)
	}
	if present.GetSpec().GetProvider() != wanted.GetSpec().GetProvider() {
		if err := a.refuseIfNeeded("network", name, func(at state.Place) bool { return at.Network == name }); err != nil {
			return err.WithHint("its provider cannot change while a pool uses it")
		}
	}
	return nil
}

func (a *applier) deleteNetwork(name string) *errs.Error {
	network := a.Network(name)
	if network == nil {
		return rules.NotFound("network", name)
	}
	if err := a.refuseIfNeeded("network", name, func(at state.Place) bool { return at.Network == name }); err != nil {
		return err
	}
	for claim := range a.Claims(name) {
		if claim.GetMachine() != "" {
			return inUse("network", name, "machine "+a.nameInErrors(claim.GetMachine()))
		}
		a.Delete(claim)
	}
	a.Delete(network)
	a.dnsChanged = true
	return nil
}

func (a *applier) networkName(p *provisionrv1.Pool) string {
	return a.NetworkOf(p).GetMetadata().GetName()
}

// nameInErrors returns the name of a machine for an error message.
func (a *applier) nameInErrors(id string) string {
	if a.Replays(replay.ErrorsNameMachineIDs) {
		return id
	}
	return a.NameOf(id)
}
