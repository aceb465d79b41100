package plan

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/manifest/waveplan"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// addAccountChanges lists the accounts and groups that are deleted from a pool's machines, and the access that accounts lose or gain.
//
// Like the other methods in this file, it compares the pool's old spec ("was") with its new spec ("is"), and adds a line for each
// change that removes something or widens access. The plan shows these lines before the user confirms the change.
func (l *lineList) addAccountChanges(was, is *provisionrv1.PoolSpec) {
	before, listed := byKey(was.GetUsers(), (*provisionrv1.UserAccount).GetName), byKey(is.GetUsers(), (*provisionrv1.UserAccount).GetName)
	for _, u := range slices.Concat(was.GetUsers(), difference(is.GetUsers(), was.GetUsers(), (*provisionrv1.UserAccount).GetName)) {
		name := u.GetName()
		switch old, now := before[name], listed[name]; {
		// The account was already marked absent, and does not come back.
		case old.GetAbsent() && (now == nil || now.GetAbsent()):
		case now == nil:
			l.add("account %s is deleted with its open sessions and cron jobs, or reverted if Provisionr did not create it; "+
				"a home directory that contains data is kept", name)
		case now.GetAbsent():
			l.add("account %s is deleted; its open sessions and cron jobs end, and its home directory is kept", name)
		default:
			l.addAccountAccessChanges(old, now)
		}
	}
	for _, g := range difference(was.GetGroups(), is.GetGroups(), (*provisionrv1.Group).GetName) {
		if !g.GetAbsent() {
			l.add("group %s is deleted, unless an account still uses it", g.GetName())
		}
	}
	for _, name := range newlyAbsent(was.GetGroups(), is.GetGroups(), (*provisionrv1.Group).GetName) {
		l.add("group %s is deleted", name)
	}
}

// addAccountAccessChanges lists the keys, privileges and groups that one account loses or gains. was is nil for a new account.
func (l *lineList) addAccountAccessChanges(was, is *provisionrv1.UserAccount) {
	name := is.GetName()
	if keys := difference(was.GetSshKeys(), is.GetSshKeys(), stringKey); len(keys) > 0 {
		l.add("account %s loses %d of %d ssh keys; sessions opened with those end", name, len(keys), len(was.GetSshKeys()))
	}
	if is.GetExclusiveKeys() && !was.GetExclusiveKeys() {
		l.add("account %s loses the ssh keys that the manifest does not list; sessions opened with those end", name)
	}
	if keys := difference(is.GetSshKeys(), was.GetSshKeys(), stringKey); len(keys) > 0 {
		l.add("account %s gains %s", name, text.Count(len(keys), "ssh key"))
	}
	switch {
	case was.GetAdmin() && !is.GetAdmin():
		l.add("account %s is no longer an admin; its open sudo sessions end", name)
	case is.GetAdmin() && !was.GetAdmin():
		l.add("account %s becomes an admin", name)
	}
	if !is.GetAdmin() {
		l.addIfAny("account "+name+" loses its open sudo sessions, and can no longer run as root:", difference(was.GetSudo(), is.GetSudo(), stringKey))
	}
	l.addIfAny("account "+name+" can now run as root:", difference(is.GetSudo(), was.GetSudo(), stringKey))
	groups := func(u *provisionrv1.UserAccount) []string {
		return difference(append([]string{u.GetGroup()}, u.GetGroups()...), []string{"", name}, stringKey)
	}
	l.addIfAny("account "+name+" leaves groups, and its open sessions end:", difference(groups(was), groups(is), stringKey))
	l.addIfAny("account "+name+" joins groups:", difference(groups(is), groups(was), stringKey))
	locked := func(u *provisionrv1.UserAccount) bool {
		return slices.Contains([]string{"nologin", "false"}, path.Base(u.GetShell()))
	}
	switch {
	case locked(was) && !locked(is):
		l.add("account %s gets a shell to log in with", name)
	case locked(is) && was != nil && !locked(was):
		l.add("account %s can no longer log in; its open sessions end", name)
	}
}

// addIfAny adds a line that consists of text and the comma-separated items. It adds nothing if there are no items.
func (l *lineList) addIfAny(text string, items []string) {
	if len(items) > 0 {
		l.add("%s %s", text, strings.Join(items, ", "))
	}
}

// newlyAbsent returns the keys of the items that are marked absent in the new list but not in the old one.
func newlyAbsent[T interface{ GetAbsent() bool }](was, is []T, key func(T) string) (keys []string) {
	before := byKey(was, key)
	for _, item := range is {
		if item.GetAbsent() && !before[key(item)].GetAbsent() {
			keys = append(keys, key(item))
		}
	}
	return keys
}

var (
	// sshAccess matches the keywords of sshd_config(5) that control access. accessFile matches the paths of files that control access.
	sshAccess  = regexp.MustCompile(`(?i)^(permit|allow|deny|authorized|trusted|gateway|listen|port$|force|chroot|disable)|authentication|forwarding`)
	accessFile = regexp.MustCompile(`/authorized_keys2?$|^/etc/(sudoers|ssh/sshd_config|pam\.d/|passwd$|shadow$|group$)`)
)

// addRemoteAccessChanges lists the changes in how a pool's machines can be reached: through SSH, public addresses and VPNs.
func (l *lineList) addRemoteAccessChanges(was, is *provisionrv1.PoolSpec) {
	if before, now := firewall.SSHPort(was), firewall.SSHPort(is); before != now {
		l.add("sshd moves from port %d to port %d; open sessions stay", before, now)
	}
	if is.GetSsh().GetPasswordLogin() && !was.GetSsh().GetPasswordLogin() {
		l.add("ssh accepts passwords")
	}
	switch before, now := was.GetSsh().GetCertificatesDisabled(), is.GetSsh().GetCertificatesDisabled(); {
	case now && !before:
		l.add("ssh no longer accepts the cluster's certificates")
	case before && !now:
		l.add("ssh accepts the cluster's certificates")
	}
	l.addIfAny("ssh settings return to their defaults:", removedKeys(was.GetSsh().GetSettings(), is.GetSsh().GetSettings()))
	for _, key := range slices.Sorted(maps.Keys(is.GetSsh().GetSettings())) {
		if value := is.GetSsh().GetSettings()[key]; value != was.GetSsh().GetSettings()[key] && sshAccess.MatchString(key) {
			l.add("ssh changes who gets in, or what they may do: %s %s", key, value)
		}
	}

	l.addPlacementChanges(was, is)

	if left, joined := was.GetVpn().GetName(), is.GetVpn().GetName(); left != joined && left != "" {
		l.add("the machines leave vpn %s and lose their addresses in it", left)
	}
	if vpn := is.GetVpn(); vpn.GetName() != "" && vpn.GetName() != was.GetVpn().GetName() {
		l.add("the machines become reachable through vpn %s", vpn.GetName())
	}
	switch before, now := was.GetVpn().GetGateway(), is.GetVpn().GetGateway(); {
	case now && !before:
		l.add("the machines forward traffic from vpn %s to its routes", is.GetVpn().GetName())
	case before && !now:
		l.add("the machines no longer forward traffic from vpn %s to its routes", was.GetVpn().GetName())
	}
}

// addPlacementChanges lists the public addresses, cloud permissions and firewall groups that a pool's machines gain at each of its providers. A
// newly added provider is compared with the first provider of the old spec.
func (l *lineList) addPlacementChanges(was, is *provisionrv1.PoolSpec) {
	var gained lineList
	for _, name := range spec.Providers(is) {
		old := spec.Providers(was)[max(0, slices.Index(spec.Providers(was), name))]
		gained.addPlacementGains(spec.At(was, old).GetPlacement(), spec.At(is, name).GetPlacement())
	}
	*l = append(*l, distinct(gained)...)
}

func (l *lineList) addPlacementGains(before, now *provisionrv1.Placement) {
	public := func(p *provisionrv1.Placement) bool { return p.GetPublicAddress() || len(p.GetPublicAddresses()) > 0 }
	if public(now) && !public(before) {
		l.add("the machines get public addresses")
	}
	if now.GetIpv6() && !before.GetIpv6() {
		l.add("the machines get IPv6 addresses, which may be public")
	}
	if identity := now.GetIdentity(); identity != "" && identity != before.GetIdentity() {
		l.add("the machines get the permissions of the cloud identity %s", identity)
	}
	l.addIfAny("the cloud also admits what these firewall groups do:", difference(now.GetFirewallGroups(), before.GetFirewallGroups(), stringKey))
}

func removedKeys(was, is map[string]string) []string {
	return difference(slices.Sorted(maps.Keys(was)), slices.Collect(maps.Keys(is)), stringKey)
}

// addWeakenedSafeguards lists the safety settings that the new spec removes or weakens.
func (l *lineList) addWeakenedSafeguards(was, is *provisionrv1.PoolSpec) {
	if was.GetSafety().GetProtect() && !is.GetSafety().GetProtect() {
		l.add("safety.protect is lifted: the pool can be shrunk, and it, its machines and its kept disks can be deleted")
	}
	if was.GetRollout().GetPause() && !is.GetRollout().GetPause() {
		l.add("rollout.pause is removed: this change and later ones reach all machines without approval")
	}
	firstWave := func(s *provisionrv1.PoolSpec) int {
		return waveplan.UpTo(s.GetRollout().GetWaves(), int(is.GetSize()), 0)
	}
	if before, now := firstWave(was), firstWave(is); now > before {
		l.add("the first wave, which is neither tried nor approved beforehand, grows from %d to %d machines", before, now)
	}
	if is.GetMode() == "audit" && was.GetMode() != "audit" {
		l.add("mode audit: differences on the machines are no longer corrected")
	}
	if before, now := was.GetSafety().GetKeepAtLeast(), is.GetSafety().GetKeepAtLeast(); now < before {
		l.add("safety.keepAtLeast falls from %d to %d", before, now)
	}
	if before, now := was.GetOsPolicy().GetSelinux(), is.GetOsPolicy().GetSelinux(); now != before && now != "" && now != "enforcing" {
		l.add("SELinux becomes %s", now)
	}
	if before, now := was.GetOsPolicy().GetApparmor(), is.GetOsPolicy().GetApparmor(); now != before && now == "disabled" {
		l.add("AppArmor is disabled")
	}
}

// addSoftwareLosses lists the services, files and packages that machines lose.
func (l *lineList) addSoftwareLosses(was, is *provisionrv1.PoolSpec) {
	services := byKey(was.GetServices(), (*provisionrv1.Service).GetName)
	stopped := func(s *provisionrv1.Service) bool { return s.GetState() == "stopped" || s.GetMasked() }
	for _, s := range difference(was.GetServices(), is.GetServices(), (*provisionrv1.Service).GetName) {
		switch {
		case s.Content != nil:
			l.add("service %s is stopped and its unit deleted", s.GetName())
		case s.Override != nil:
			l.add("service %s loses its override", s.GetName())
		}
	}
	for _, s := range is.GetServices() {
		old := services[s.GetName()]
		if stopped(s) && !stopped(old) {
			l.add("service %s is stopped", s.GetName())
		}
		if old.GetContent() != "" && s.Content == nil {
			l.add("service %s loses its unit; the original, if any, is restored", s.GetName())
		}
		if old.GetOverride() != "" && s.Override == nil {
			l.add("service %s loses its override", s.GetName())
		}
		// Raising the epoch allows the service's data to be initialized once more.
		if old != nil && old.GetInitialize().GetEpoch() < s.GetInitialize().GetEpoch() {
			l.add("service %s starts empty if %s has no data", s.GetName(), s.GetInitialize().GetCreates())
		}
	}
	l.addFileLosses(was.GetFiles(), is.GetFiles())
	for _, name := range newlyAbsent(was.GetPackages(), is.GetPackages(), (*provisionrv1.Package).GetName) {
		l.add("package %s is removed; if its programs stay in another package, the proof fails and names that one", name)
	}
	for _, name := range reconfiguredPackages(was, is) {
		l.add("package %s is reconfigured if its answers change, which may restart it and reset its configuration or data", name)
	}
}

// addKernelLosses lists the modules and parameters that the machines' kernel loses.
func (l *lineList) addKernelLosses(was, is *provisionrv1.PoolSpec) {
	for _, name := range newlyAbsent(was.GetModules(), is.GetModules(), (*provisionrv1.KernelModule).GetName) {
		l.add("module %s is unloaded", name)
	}
	for _, m := range difference(was.GetModules(), is.GetModules(), (*provisionrv1.KernelModule).GetName) {
		if m.GetAbsent() {
			l.add("module %s can be loaded again", m.GetName())
		} else {
			l.add("module %s is no longer loaded at boot", m.GetName())
		}
	}
	l.addIfAny("kernel parameters return to their original values:", removedKeys(was.GetSysctl(), is.GetSysctl()))
}
