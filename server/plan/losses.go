package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/repository"
)

// lineList collects lines of text for a plan. Its methods that compare two versions of an object take the old version as "was" and the
// new version as "is".
type lineList []string

func (l *lineList) add(format string, args ...any) { *l = append(*l, fmt.Sprintf(format, args...)) }

// slotMessages merges messages that are the same for several slots. The placeholder SLOTS in a message is replaced by the names of all those
// slots: "SLOTS will move", reported for web-1 and for web-2, becomes "web-1, web-2 will move".
type slotMessages struct {
	order []sentence
	slots map[sentence][]string
}

// sentence is a message together with the list that it will be appended to.
type sentence struct {
	list *[]string
	text string
}

// slotReporter reports a message about one slot, for appending to list. format may contain the placeholder SLOTS.
type slotReporter func(list *[]string, format string, args ...any)

// forSlot returns the function that reports messages about a slot.
func (b *slotMessages) forSlot(slot string) slotReporter {
	return func(list *[]string, format string, args ...any) {
		s := sentence{list, fmt.Sprintf(strings.Replace(format, "SLOTS", "\x00", 1), args...)}
		if b.slots[s] == nil {
			b.order = append(b.order, s)
		}
		b.slots[s] = append(b.slots[s], slot)
	}
}

// flush appends each collected message to its list, with the slots' names filled in.
func (b *slotMessages) flush() {
	for _, s := range b.order {
		*s.list = append(*s.list, strings.Replace(s.text, "\x00", machineNames(distinct(b.slots[s])), 1))
	}
}

// machineNames formats a list of machines, abbreviating a long one.
func machineNames(slots []string) string {
	if len(slots) <= 2 {
		return strings.Join(slots, ", ")
	}
	return fold.Brief(slots, text.MaxNamed)
}

// objectLosses lists everything that a change to an object removes or exposes, except for machines and firewall rules. Users need this list
// because an accidental omission in a manifest takes effect too. before is nil for a new object, which removes nothing but may grant
// access.
func objectLosses(snapshot, after *state.Snapshot, before, object *provisionrv1.Object) (lost lineList) {
	switch {
	case before.GetPool() != nil:
		was, is := before.GetPool(), object.GetPool()
		lost.addPoolNameLosses(snapshot, after, was, is)
		lost.addEndpointChanges(snapshot, was, is)
		lost.addBalancerLosses(was, is)
		lost.addAccountChanges(was.GetSpec(), is.GetSpec())
		lost.addRemoteAccessChanges(was.GetSpec(), is.GetSpec())
		if snapshot.MustDrain(was) && !after.MustDrain(is) {
			lost.add("rollout.mustDrain is removed: machines are deleted even if they have not drained")
		}
		lost.addWeakenedSafeguards(was.GetSpec(), is.GetSpec())
		lost.addSoftwareLosses(was.GetSpec(), is.GetSpec())
		lost.addKernelLosses(was.GetSpec(), is.GetSpec())
		lost.addBackupLosses(repository.Backups(snapshot, was), repository.Backups(after, is))
		lost = append(lost, spec.Removals(was.GetSpec(), is.GetSpec())...)
	case before.GetZone() != nil:
		lost.addZoneChanges(snapshot, after, before.GetZone(), object.GetZone())
	case before.GetVpn() != nil:
		lost.addRouteChanges(spec.Name(object), before.GetVpn().GetSpec().GetRoutes(), object.GetVpn().GetSpec().GetRoutes())
	case object.GetUser() != nil:
		lost.addUserChanges(before.GetUser(), object.GetUser())
	case object.GetVpnPeer() != nil:
		lost.addPeerChanges(spec.Name(object), before.GetVpnPeer().GetSpec(), object.GetVpnPeer().GetSpec())
	}
	return lost
}

// stringKey is the key function for lists of strings.
func stringKey(s string) string { return s }

func byKey[T any](items []T, key func(T) string) map[string]T {
	all := make(map[string]T, len(items))
	for _, item := range items {
		all[key(item)] = item
	}
	return all
}

// difference returns the items of the first list whose key does not occur in the second.
func difference[T any](items, others []T, key func(T) string) []T {
	excluded := byKey(others, key)
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { _, ok := excluded[key(item)]; return ok })
}

// addPoolNameLosses lists the DNS names that a pool loses, with their new owners.
func (l *lineList) addPoolNameLosses(snapshot, after *state.Snapshot, was, is *provisionrv1.Pool) {
	for n := range snapshot.PoolNames(was) {
		l.addNameLoss(snapshot, after, n)
	}
	l.addRoleLosses(snapshot, was, is)
	l.addRecordValueLosses(snapshot.Zone(snapshot.ZoneName(was)), was.GetSpec().GetRecords(), is.GetSpec().GetRecords())
}

// addEndpointChanges lists the SRV records whose port changes. A machine's record changes once it has proven the change.
func (l *lineList) addEndpointChanges(snapshot *state.Snapshot, was, is *provisionrv1.Pool) {
	name := func(e *provisionrv1.PoolEndpoint) string { return state.EndpointName(was.GetMetadata().GetName(), e) }
	listed := byKey(is.GetSpec().GetEndpoints(), name)
	for _, old := range was.GetSpec().GetEndpoints() {
		if now := listed[name(old)]; now != nil && now.GetPort() != old.GetPort() {
			l.add("the SRV records of %s change from port %d to %d, for each machine once it has proven the change",
				fullName(snapshot, state.NameOwner{Zone: snapshot.ZoneName(was), Name: name(old)}), old.GetPort(), now.GetPort())
		}
	}
}

// addBalancerLosses lists the load balancers that a pool's machines leave, including those at a provider that the pool stops using.
func (l *lineList) addBalancerLosses(was, is *provisionrv1.Pool) {
	for _, at := range spec.Providers(was.GetSpec()) {
		for _, group := range spec.Balancers(was.GetSpec(), at) {
			if !state.UsesProvider(is, at) || spec.GroupIndex(spec.Balancers(is.GetSpec(), at), group) < 0 {
				l.add("the machines leave load balancer %s of provider %s", spec.GroupName(group), at)
			}
		}
	}
}

// addRoleLosses lists the DNS names of the roles that a pool gives up. The new version is nil for a deleted pool.
func (l *lineList) addRoleLosses(snapshot *state.Snapshot, was, is *provisionrv1.Pool) {
	for _, role := range difference(was.GetSpec().GetRoles(), is.GetSpec().GetRoles(), stringKey) {
		l.add("the machines leave name %s", fullName(snapshot, state.NameOwner{Zone: snapshot.ZoneName(was), Name: role + dnszone.RoleSuffix}))
	}
}

// addZoneChanges lists the names that a zone loses, and the secondary servers that are added or removed.
func (l *lineList) addZoneChanges(snapshot, after *state.Snapshot, was, is *provisionrv1.Zone) {
	name, before, now := is.GetMetadata().GetName(), was.GetSpec().GetTransfer(), is.GetSpec().GetTransfer()
	for _, s := range difference(now.GetSecondaries(), before.GetSecondaries(), (*provisionrv1.Secondary).GetAddress) {
		l.add("secondary %s can copy the whole zone", s.GetAddress())
	}
	for _, s := range difference(before.GetSecondaries(), now.GetSecondaries(), (*provisionrv1.Secondary).GetAddress) {
		l.add("secondary %s gets no more updates", s.GetAddress())
	}
	if domain := was.GetSpec().GetDomain(); domain != is.GetSpec().GetDomain() {
		l.add("all names of zone %s in %s are removed", name, domain)
		return
	}
	for record := range snapshot.Records(name).Changed(after.Records(name)) {
		if snapshot.Records(name).Has(record) {
			l.addNameLoss(snapshot, after, state.NameOwner{Zone: name, Name: record, Kind: state.OwnerZone, Owner: name})
		}
	}
	l.addRecordValueLosses(was, was.GetSpec().GetRecords(), is.GetSpec().GetRecords())
}

// addNameLoss adds a line if a DNS name is removed or gets another owner.
func (l *lineList) addNameLoss(snapshot, after *state.Snapshot, n state.NameOwner) {
	switch now := after.NameOwner(n.Zone, n.Name); {
	case now == nil:
		l.add("name %s is removed", fullName(snapshot, n))
	case *now != n:
		l.add("name %s moves from %s %s to %s %s", fullName(snapshot, n), n.Kind, n.Owner, now.Kind, now.Owner)
	}
}

func fullName(snapshot *state.Snapshot, n state.NameOwner) string {
	return n.Name + "." + snapshot.Zone(n.Zone).GetSpec().GetDomain()
}

// addRecordValueLosses lists the records that still exist but lose all their values of one type, such as all their addresses.
func (l *lineList) addRecordValueLosses(zone *provisionrv1.Zone, was, is []*provisionrv1.StaticRecord) {
	listed := byKey(is, (*provisionrv1.StaticRecord).GetName)
	for _, r := range was {
		now := listed[r.GetName()]
		if now == nil {
			continue
		}
		fields := r.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if f := fields.Get(i); f.IsList() && r.ProtoReflect().Has(f) && !now.ProtoReflect().Has(f) {
				l.add("name %s.%s loses its %s", r.GetName(), zone.GetSpec().GetDomain(), f.JSONName())
			}
		}
	}
}

// addRouteChanges lists the ranges that a VPN gains and loses.
func (l *lineList) addRouteChanges(vpn string, was, is []string) {
	for _, route := range difference(was, is, stringKey) {
		l.add("%s is no longer reachable through vpn %s", route, vpn)
	}
	for _, route := range difference(is, was, stringKey) {
		l.add("%s becomes reachable through vpn %s", route, vpn)
	}
}

// addPeerChanges lists who loses and who gains the access of a VPN peer. was is nil for a new peer.
func (l *lineList) addPeerChanges(name string, was, is *provisionrv1.VpnPeerSpec) {
	if was.GetVpn() == is.GetVpn() && was.GetPublicKey() == is.GetPublicKey() {
		l.addRouteChanges(is.GetVpn(), was.GetRoutes(), is.GetRoutes())
		return
	}
	if was != nil {
		l.add("the device currently registered as vpn peer %s loses access to vpn %s", name, was.GetVpn())
	}
	l.add("the device with this key gains access to vpn %s", is.GetVpn())
}

// addUserChanges lists the access that an API user loses or gains. was is nil for a new user.
func (l *lineList) addUserChanges(was, is *provisionrv1.User) {
	name, before, now := is.GetMetadata().GetName(), was.GetSpec(), is.GetSpec()
	switch {
	case now.GetDisabled() && was != nil && !before.GetDisabled():
		l.add("user %s is disabled", name)
		return
	// A user who stays disabled, or is created disabled, has no access to gain or lose.
	case now.GetDisabled():
		return
	case before.GetDisabled():
		l.add("user %s is enabled again", name)
	}
	l.addPermissionDifference("loses", "can no longer", was, is)
	l.addPermissionDifference("gains", "can now", is, was)
}

// addPermissionDifference lists the permissions that one version of a user has and the other lacks. verb and can give the wording, such
// as "gains" and "can now".
func (l *lineList) addPermissionDifference(verb, can string, has, lacks *provisionrv1.User) {
	name := has.GetMetadata().GetName()
	if role := has.GetSpec().GetRole(); role > lacks.GetSpec().GetRole() {
		l.add("user %s %s the role %s", name, verb, state.RoleName(role))
	}
	for _, g := range has.GetSpec().GetGrants() {
		if state.RoleOnPool(lacks, g.GetPool()) < g.GetRole() {
			l.add("user %s %s the role %s on pool %s", name, verb, state.RoleName(g.GetRole()), g.GetPool())
		}
		// An operator or admin of the whole cluster already has every right that a grant can give.
		if other := state.NewRights(lacks.GetSpec().GetRole(), lacks.GetSpec().GetGrants()...); !other.OperatesCluster() {
			for _, right := range state.GrantBeyond(g, other.Grant(g.GetPool())) {
				l.add("user %s %s %s in its grant on pool %s", name, verb, right, g.GetPool())
			}
		}
	}
	for _, claim := range state.SignInClaims(has) {
		if !state.Admits(lacks, claim) {
			l.add("%q %s sign in as user %s", claim, can, name)
		}
	}
}

// distinct removes repeated lines and keeps the order.
func distinct(lines []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(lines, func(line string) bool {
		repeated := seen[line]
		seen[line] = true
		return repeated
	})
}
