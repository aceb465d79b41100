package api

import (
	"fmt"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/state"
)

// maxLosses limits the lines about one kind of loss.
const maxLosses = 50

// listing collects up to maxLosses lines and counts the rest.
type listing struct {
	first []string
	all   int
}

func (l *listing) add(format string, args ...any) {
	if l.all++; l.all <= maxLosses {
		l.first = append(l.first, fmt.Sprintf(format, args...))
	}
}

// lines returns the collected lines, followed by a count of the omitted ones.
func (l *listing) lines(what string) []string {
	if more := l.all - len(l.first); more > 0 {
		return append(l.first, fmt.Sprintf("and %d more %s in the same way", more, what))
	}
	return l.first
}

// losses lists what a change removes or exposes, apart from machines. An omission in a manifest takes effect even if it was unintended.
func losses(snapshot, after *state.Snapshot, before, object *provisionrv1.Object) []string {
	switch {
	case object.GetPool() != nil:
		was, is := before.GetPool(), object.GetPool()
		return slices.Concat(poolNames(snapshot, after, was), accountLosses(was.GetSpec(), is.GetSpec()),
			firewallLosses(was.GetSpec(), is.GetSpec()), resourceLosses(was.GetSpec(), is.GetSpec()))
	case object.GetZone() != nil:
		return zoneNames(snapshot, after, before.GetZone(), object.GetZone())
	case object.GetUser() != nil:
		return userLosses(before.GetUser(), object.GetUser())
	case object.GetVpn() != nil:
		var lost listing
		for _, route := range missing(before.GetVpn().GetSpec().GetRoutes(), object.GetVpn().GetSpec().GetRoutes(), itself) {
			lost.add("%s is no longer reachable through vpn %s", route, object.GetVpn().GetMetadata().GetName())
		}
		return lost.lines("routes")
	case object.GetVpnPeer() != nil:
		was, is := before.GetVpnPeer(), object.GetVpnPeer()
		if was.GetSpec().GetVpn() != is.GetSpec().GetVpn() || was.GetSpec().GetPublicKey() != is.GetSpec().GetPublicKey() {
			return []string{fmt.Sprintf("the device currently registered as vpn peer %s loses access to vpn %s", is.GetMetadata().GetName(), was.GetSpec().GetVpn())}
		}
	}
	return nil
}

func itself(s string) string { return s }

// missing returns the items of before whose key is not in after.
func missing[T any](before, after []T, key func(T) string) []T {
	kept := make(map[string]bool, len(after))
	for _, item := range after {
		kept[key(item)] = true
	}
	return slices.DeleteFunc(slices.Clone(before), func(item T) bool { return kept[key(item)] })
}

// poolNames lists the names that a pool loses, with their new owners.
func poolNames(snapshot, after *state.Snapshot, was *provisionrv1.Pool) []string {
	var lost listing
	for n := range snapshot.PoolNames(was) {
		lost.name(snapshot, after, n)
	}
	return lost.lines("names")
}

// zoneNames lists the names that a zone loses.
func zoneNames(snapshot, after *state.Snapshot, was, is *provisionrv1.Zone) []string {
	name := is.GetMetadata().GetName()
	if domain := was.GetSpec().GetDomain(); domain != is.GetSpec().GetDomain() {
		return []string{fmt.Sprintf("all names of zone %s in %s are removed", name, domain)}
	}
	var lost listing
	for record := range snapshot.Records(name).Changed(after.Records(name)) {
		if snapshot.Records(name).Has(record) {
			lost.name(snapshot, after, state.NameOwner{Zone: name, Name: record, Kind: state.OwnerZone, Owner: name})
		}
	}
	return lost.lines("names")
}

func (l *listing) name(snapshot, after *state.Snapshot, n state.NameOwner) {
	name := n.Name + "." + snapshot.Zone(n.Zone).GetSpec().GetDomain()
	switch now := after.NameOwner(n.Zone, n.Name); {
	case now == nil:
		l.add("name %s is removed", name)
	case *now != n:
		l.add("name %s moves from %s %s to %s %s", name, n.Kind, n.Owner, now.Kind, now.Owner)
	}
}

// accountLosses lists the accounts that lose access to a pool's machines.
func accountLosses(was, is *provisionrv1.PoolSpec) []string {
	var lost listing
	listed := map[string]*provisionrv1.UserAccount{}
	for _, u := range is.GetUsers() {
		listed[u.GetName()] = u
	}
	for _, u := range was.GetUsers() {
		name, now := u.GetName(), listed[u.GetName()]
		switch keys := missing(u.GetSshKeys(), now.GetSshKeys(), itself); {
		case u.GetAbsent():
		case now == nil:
			lost.add("account %s is deleted, or reverted if Provisionr did not create it; a home directory that contains data is kept", name)
		case now.GetAbsent():
			lost.add("account %s is deleted; its home directory is kept", name)
		default:
			if len(keys) > 0 {
				lost.add("account %s loses %d of %d ssh keys", name, len(keys), len(u.GetSshKeys()))
			}
			if u.GetAdmin() && !now.GetAdmin() {
				lost.add("account %s is no longer an admin", name)
			}
		}
	}
	return lost.lines("accounts")
}

// firewallLosses lists what a firewall change exposes and the rules it removes.
func firewallLosses(was, is *provisionrv1.PoolSpec) []string {
	var lost listing
	before, now := was.GetFirewall(), is.GetFirewall()
	if now.GetDisabled() {
		if !before.GetDisabled() {
			lost.add("the firewall is disabled: every listening port is exposed")
		}
		return lost.lines("changes")
	}
	if slices.Contains(now.GetSshFrom(), "any") && !slices.Contains(before.GetSshFrom(), "any") {
		lost.add("ssh is open to everybody, not only to %s", strings.Join(before.GetSshFrom(), ", "))
	}
	if len(before.GetEgress()) > 0 && len(now.GetEgress()) == 0 {
		lost.add("all egress rules are removed: the machines can connect anywhere")
	}
	for _, r := range missing(before.GetRules(), now.GetRules(), (*provisionrv1.FirewallRule).GetName) {
		lost.add("firewall rule %s is removed: %s %s from %s", r.GetName(), r.GetProtocol(), strings.Join(r.GetPorts(), ", "), strings.Join(r.GetFrom(), ", "))
	}
	return lost.lines("firewall rules")
}

// resourceLosses lists what machines lose because the pool no longer declares it.
func resourceLosses(was, is *provisionrv1.PoolSpec) []string {
	var lost listing
	if was.GetRollout().GetMustDrain() && !is.GetRollout().GetMustDrain() {
		lost.add("rollout.mustDrain is removed: machines are deleted even if they have not drained")
	}
	if before, now := was.GetSafety().GetKeepAtLeast(), is.GetSafety().GetKeepAtLeast(); now < before {
		lost.add("safety.keepAtLeast falls from %d to %d", before, now)
	}
	if vpn := was.GetVpn().GetName(); vpn != "" && vpn != is.GetVpn().GetName() {
		lost.add("the machines leave vpn %s and lose their addresses in it", vpn)
	}
	for _, f := range missing(was.GetFilesystems(), is.GetFilesystems(), (*provisionrv1.Filesystem).GetPath) {
		lost.add("file system %s is unmounted; its data is kept", f.GetPath())
	}
	for _, s := range missing(was.GetServices(), is.GetServices(), (*provisionrv1.Service).GetName) {
		if s.Content != nil {
			lost.add("service %s is stopped and its unit deleted", s.GetName())
		}
	}
	for _, f := range missing(was.GetFiles(), is.GetFiles(), (*provisionrv1.File).GetPath) {
		if !f.GetAbsent() {
			lost.add("file %s is removed; the original, if any, is restored", f.GetPath())
		}
	}
	for _, d := range missing(was.GetDownloads(), is.GetDownloads(), (*provisionrv1.Download).GetPath) {
		lost.add("download %s is removed; the original, if any, is restored", d.GetPath())
	}
	for _, g := range missing(was.GetGroups(), is.GetGroups(), (*provisionrv1.Group).GetName) {
		if !g.GetAbsent() {
			lost.add("group %s is deleted, unless an account still uses it", g.GetName())
		}
	}
	for _, s := range is.GetServices() {
		if slices.ContainsFunc(was.GetServices(), func(old *provisionrv1.Service) bool {
			return old.GetName() == s.GetName() && old.GetInitialize().GetEpoch() < s.GetInitialize().GetEpoch()
		}) {
			lost.add("service %s starts empty if %s has no data", s.GetName(), s.GetInitialize().GetCreates())
		}
	}
	if was.GetTransparentHugePages() != "" && is.GetTransparentHugePages() == "" {
		lost.add("transparent huge pages return to the image's setting at the next boot")
	}
	if was.GetTimezone() != "" && is.GetTimezone() == "" {
		lost.add("time zone %s is removed; the original setting is restored", was.GetTimezone())
	}
	if was.GetLocale() != "" && is.GetLocale() == "" {
		lost.add("locale %s is removed; the original setting is restored", was.GetLocale())
	}
	return lost.lines("things")
}

// userLosses lists the access that an API user loses or regains.
func userLosses(was, is *provisionrv1.User) (lost []string) {
	name, before, now := is.GetMetadata().GetName(), was.GetSpec(), is.GetSpec()
	switch {
	case now.GetDisabled() && !before.GetDisabled():
		return []string{fmt.Sprintf("user %s is disabled", name)}
	case before.GetDisabled() && !now.GetDisabled():
		return []string{fmt.Sprintf("user %s is enabled again", name)}
	case now.GetRole() < before.GetRole():
		lost = append(lost, fmt.Sprintf("user %s loses the role %s", name, state.RoleName(before.GetRole())))
	}
	for _, g := range before.GetGrants() {
		if state.RoleOnPool(is, g.GetPool()) < g.GetRole() {
			lost = append(lost, fmt.Sprintf("user %s loses the role %s on pool %s", name, state.RoleName(g.GetRole()), g.GetPool()))
		}
	}
	for _, claim := range auth.Claims(was) {
		if !auth.Admits(is, claim) {
			lost = append(lost, fmt.Sprintf("%q can no longer sign in as user %s", claim, name))
		}
	}
	return lost
}
