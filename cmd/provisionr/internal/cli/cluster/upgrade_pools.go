package cluster

import (
	"cmp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/pkgconf"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func (s *storedState) checkPool(pool *provisionrv1.Pool, add addDifference) {
	p := pool.GetSpec()
	s.checkAgents(pool, add)
	for _, name := range spec.Providers(p) {
		if provider := s.provider(name); provider != nil {
			s.checkPoolAtProvider(p, provider, add)
			checkWhenStopped(pool, provider, add)
		}
	}
	if s.level <= level040 {
		s.checkReadiness(pool, add)
		s.checkPlacement(pool, add)
		s.checkLifetime(pool, add)
		s.checkUnfinishedRollout(pool, add)
	}
	// 0.4.0 refused these changes too, except for the disks of machines that were still starting or in their turn, and for
	// a file system that is listed again after it had been removed.
	unsettled := func(m *provisionrv1.Machine) bool { return isStarting(m) || m.GetStatus().GetTurn() != nil }
	hasUnsettledDisk := s.level == level040 && hasKeptDisk(p) && slices.ContainsFunc(s.machinesOf(pool), unsettled)
	if hasUnsettledDisk || s.level <= level040 && hasUnlistedKeptDisk(p) || s.level <= level030 && mountsKeptDisk(p) {
		add("kept-disk-changes", "a change is refused if it gives a kept file system another disk number, or a new path and provider at once, "+
			"or moves a kept disk that has no entry in filesystems",
			"add and remove disks only at the end of hardware.disks, list their file systems, and change the provider before the path")
	}
	for _, u := range p.GetUsers() {
		if s.level < level020 && strings.Contains(strings.Join(u.GetSudo(), ""), "*") {
			add("sudo-wildcard", "a * in the sudo commands of "+u.GetName()+" matches anything but spaces and slashes, instead of only itself",
				"write the arguments out if that allows too much")
		}
	}
}

// machinesOf returns the machines of a pool.
func (s *storedState) machinesOf(pool *provisionrv1.Pool) (machines []*provisionrv1.Machine) {
	for _, m := range s.machines {
		if m.GetSpec().GetPool() == pool.GetMetadata().GetName() {
			machines = append(machines, m)
		}
	}
	return machines
}

func isStarting(m *provisionrv1.Machine) bool {
	phase := m.GetStatus().GetPhase()
	return phase > provisionrv1.Phase_PHASE_UNSPECIFIED && phase < provisionrv1.Phase_PHASE_READY
}

func isHeld(m *provisionrv1.Machine) bool { return m.GetStatus().GetHold() != nil }

func hasKeptDisk(p *provisionrv1.PoolSpec) bool {
	return slices.ContainsFunc(p.GetHardware().GetDisks(), (*provisionrv1.Disk).GetKeep)
}

// mountsKeptDisk reports whether one of a pool's file systems is on a kept disk.
func mountsKeptDisk(p *provisionrv1.PoolSpec) bool {
	disks := p.GetHardware().GetDisks()
	return slices.ContainsFunc(p.GetFilesystems(), func(f *provisionrv1.Filesystem) bool {
		number := int(f.GetDisk())
		return number >= 1 && number <= len(disks) && disks[number-1].GetKeep()
	})
}

// hasUnlistedKeptDisk reports whether a pool keeps a disk that none of its file systems names by number.
func hasUnlistedKeptDisk(p *provisionrv1.PoolSpec) bool {
	for i, disk := range p.GetHardware().GetDisks() {
		isOnIt := func(f *provisionrv1.Filesystem) bool { return int(f.GetDisk()) == i+1 }
		if disk.GetKeep() && !slices.ContainsFunc(p.GetFilesystems(), isOnIt) {
			return true
		}
	}
	return false
}

// largestSize returns the size that a pool can reach without a change of its spec.
func largestSize(p *provisionrv1.PoolSpec) uint32 { return max(p.GetSize(), p.GetScaling().GetMax()) }

// checkReadiness reports what 0.5.0 changes about when a pool counts as ready, and which of its machines are in service.
func (s *storedState) checkReadiness(pool *provisionrv1.Pool, add addDifference) {
	p, name := pool.GetSpec(), pool.GetMetadata().GetName()
	if p.MinSize != nil && p.GetMinSize() < largestSize(p) {
		add("min-size", "it is ready only once all its existing machines have a change, even if minSize of them have it sooner",
			"give scripts and OpenTofu enough time to wait for the whole rollout")
	}
	if len(p.GetRollout().GetWindows()) > 0 {
		add("windows", "while a restart waits for a maintenance window, `verify` exits with 1 and waits do not end",
			"apply with --no-wait outside the windows, and allow for this in alerts on pool_verified")
	}
	if slices.ContainsFunc(s.machinesOf(pool), func(m *provisionrv1.Machine) bool {
		return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DEGRADED
	}) {
		add("degraded-serves", "its degraded machines return to DNS and load balancers if their services run and their checks pass",
			"see what fails with `provisionr verify "+name+"`, and add a check if that must keep them out")
	}
	if slices.ContainsFunc(s.machinesOf(pool), isHeld) {
		add("held-drift", "a held machine that differs from its manifest may stay degraded after a new configuration or a restart of its agent",
			"nothing to do, or release the machine before the upgrade")
	}
}

// checkPlacement reports what 0.5.0 changes about the providers and public addresses of a pool.
func (s *storedState) checkPlacement(pool *provisionrv1.Pool, add addDifference) {
	p := pool.GetSpec()
	if len(p.GetProviders()) > 1 && p.GetProviderPolicy() != "fallback" {
		add("spread", "reordering its providers moves no machine, and adding or removing one moves only that provider's share",
			"read a machine's provider from its record, instead of deriving it from the slot's number")
	}
	for _, o := range s.objects {
		if other := o.GetPool(); other == nil || other == pool {
			continue
		}
		for _, address := range publicAddresses(p) {
			if slices.Contains(publicAddresses(o.GetPool().GetSpec()), address) {
				add("shared-address", "it stays, but cannot be created again while pool "+spec.Name(o)+" reserves "+address+" in the same cloud account",
					"remove the address from placement.publicAddresses of one of them")
			}
		}
	}
}

// publicAddresses returns the addresses that a pool reserves at any of its providers.
func publicAddresses(p *provisionrv1.PoolSpec) (addresses []string) {
	for _, provider := range spec.Providers(p) {
		addresses = append(addresses, spec.At(p, provider).GetPlacement().GetPublicAddresses()...)
	}
	return addresses
}

// checkLifetime reports a pool with a ttl whose deletion a pause or a hold would postpone.
func (s *storedState) checkLifetime(pool *provisionrv1.Pool, add addDifference) {
	paused := s.paused || pool.GetRollout().GetPaused() != ""
	if pool.GetSpec().GetTtl() != nil && (paused || slices.ContainsFunc(s.machinesOf(pool), isHeld)) {
		add("ttl-paused", "if its ttl passes during the present pause or hold, it is deleted up to an hour after that ends, instead of at once",
			"delete the pool yourself if it must go sooner")
	}
}

// checkUnfinishedRollout reports a pool whose present rollout may end differently under 0.5.0.
func (s *storedState) checkUnfinishedRollout(pool *provisionrv1.Pool, add addDifference) {
	newest := pool.GetMetadata().GetGeneration()
	unsettled := pool.GetRollout() != nil && pool.GetRollout().GetSettled() < newest
	// A generation counts as settled when its last wave starts. From then on, only the machines show that the rollout is unfinished.
	behind := func(m *provisionrv1.Machine) bool {
		proven := m.GetStatus().GetProvenGeneration()
		return proven > 0 && proven < newest
	}
	if unsettled || slices.ContainsFunc(s.machinesOf(pool), behind) {
		add("unfinished-rollout", "its rollout no longer halts for a failed step on a machine that only waits to be replaced, "+
			"it is shown as waiting if a machine cannot pass on its kept disks, "+
			"a move no longer waits for a dropped file system that was never mounted, "+
			"an unreachable machine joins no new load balancer, "+
			"and a repaired slot gets the newest generation if the previous one would bring back an outdated kept disk or leave one behind",
			"nothing to do, or finish or undo the rollout before the upgrade")
	}
}

// checkWhenStopped reports a pool that keeps the old default of replacing stopped machines because an earlier release created it. New
// pools start their stopped machines instead.
func checkWhenStopped(pool *provisionrv1.Pool, provider *provisionrv1.Provider, add addDifference) {
	safety := pool.GetSpec().GetSafety()
	// A static provider's machines are existing hosts, which are not replaced.
	repairs := !safety.GetRepairDisabled() && provider.GetSpec().GetStatic() == nil
	if repairs && !pool.GetStartsByDefault() && safety.GetWhenStopped() == "" {
		add("stopped-replaced", "its stopped machines are still replaced, unlike those of new pools, but not during a pause or a wide outage",
			"after the upgrade, set safety.whenStopped to start to keep them with their data, or to replace")
	}
}

// checkPoolAtProvider reports the differences that depend on both a pool and one of its providers.
func (s *storedState) checkPoolAtProvider(p *provisionrv1.PoolSpec, provider *provisionrv1.Provider, add addDifference) {
	providerSpec := provider.GetSpec()
	// By default, only providers that run on a server's own host bake images. The pool's setting, or else the provider's, overrides
	// that.
	bakes := spec.OnHost(provider)
	if choice := cmp.Or(p.Bake, providerSpec.Bake); choice != nil {
		bakes = *choice
	}
	configuresPackageManager := slices.ContainsFunc(p.GetFiles(), func(f *provisionrv1.File) bool { return pkgconf.Path(f.GetPath(), nil) })
	if s.level == level030 && bakes && configuresPackageManager {
		add("baked-again", "its image is baked again with the package manager's settings, or not at all if they are secret or templates",
			"nothing to do: no existing machine changes")
	}
	if s.level == level030 && providerSpec.GetQemu() != nil && keptDiskFollowsUnkept(p.GetHardware().GetDisks()) {
		add("disk-order", "existing machines may have the file system of a kept disk on one without keep, and lose it when they are replaced",
			"compare `lsblk -o SERIAL,MOUNTPOINT` on them with filesystems, and copy such data first")
	}
	if s.level >= level030 {
		return
	}
	if bakes && len(p.GetPackages())+len(p.GetDownloads()) > 0 {
		add("baked", "one more machine runs for some minutes to bake its image; no existing machine changes",
			"nothing to do, or set bake: false after the upgrade")
	}
	if spec.Cloud(provider) && len(p.GetFirewall().GetEgress()) > 0 && p.GetPlacement().GetIdentity() != "" {
		add("metadata", "firewall.egress no longer keeps the machines' users from the credentials of placement.identity",
			"give that identity only what every user may have")
	}
	if providerSpec.GetGce() != nil && p.GetPlacement().GetIpv6() {
		add("public-ipv6", "new machines in a subnetwork with external IPv6 get a public address", "check the sources in its firewall rules")
	}
	for _, f := range p.GetFilesystems() {
		if providerSpec.GetQemu() != nil && hasKeptDisk(p) && strings.HasPrefix(f.GetDevice(), "/dev/nvme") {
			add("disk-device", "new machines get their kept disks by virtio, so "+f.GetDevice()+" may be missing", "write disk: N for "+f.GetPath())
		}
		if f.GetDisk() > 0 && providerSpec.GetOpenstack() != nil {
			add("disk-number", "on new machines, disk: N no longer counts the flavor's ephemeral and swap disks",
				"before the next replacement, check the number of "+f.GetPath()+", or name its device")
		}
	}
}

// keptDiskFollowsUnkept reports whether a disk with `keep` is listed after a disk without it.
func keptDiskFollowsUnkept(disks []*provisionrv1.Disk) bool {
	other := slices.IndexFunc(disks, func(d *provisionrv1.Disk) bool { return !d.GetKeep() })
	return other >= 0 && slices.ContainsFunc(disks[other:], (*provisionrv1.Disk).GetKeep)
}
