package cluster

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/distro"
	"github.com/provisionr/provisionr/internal/manifest/schedule"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// batchedAbove is the size above which the agents of a pool learn of new peers in batches.
const batchedAbove = 20

// checkAgents reports the differences that come with a pool's new agents. They may still lie ahead when the servers are upgraded.
func (s *storedState) checkAgents(pool *provisionrv1.Pool, add addDifference) {
	p, level := pool.GetSpec(), s.oldestLevel(pool)
	if level < level030 {
		checkForOldAgents(p, add)
	}
	if level <= level030 {
		checkOverruns(p, add)
	}
	if level > level040 {
		return
	}
	if len(p.GetEndpoints()) > 0 {
		add("endpoints-proven", "`verify` fails if a port in its endpoints listens only on localhost or IPv6, and a change that closes one halts",
			"no machine leaves service; after the upgrade, run `provisionr verify "+pool.GetMetadata().GetName()+"`")
	}
	if largestSize(p) > batchedAbove {
		add("batched-names", "its machines learn of new peers in batches, so the newest may not resolve while all servers are down",
			"nothing to do, unless you plan to stop all servers just after the pool has grown")
	}
	s.checkTimerUsers(p, add)
	checkPackages(p, add)
	// Containers, which the local provider runs, get no file systems or swap.
	if !s.onlyLocal(p) {
		checkFilesystems(p, add)
	}
	if spec.BackedUp(p) {
		s.checkLastBackups(p, add)
		checkSnapshots(p.GetBackups(), add)
		checkDrills(p, add)
	}
}

// oldestLevel returns the lowest feature level among the cluster and a pool's agents. Agents before 0.3.0 report none, which counts as 0.
func (s *storedState) oldestLevel(pool *provisionrv1.Pool) uint32 {
	level := s.level
	for _, m := range s.machinesOf(pool) {
		if agent := m.GetStatus().GetAgent(); agent.GetVersion() != "" {
			level = min(level, agent.GetLevel())
		}
	}
	return level
}

// onlyLocal reports whether all of a pool's providers are of the kind local.
func (s *storedState) onlyLocal(p *provisionrv1.PoolSpec) bool {
	return !slices.ContainsFunc(spec.Providers(p), func(name string) bool { return s.provider(name).GetSpec().GetLocal() == nil })
}

func checkForOldAgents(p *provisionrv1.PoolSpec, add addDifference) {
	for _, pkg := range p.GetPackages() {
		if strings.HasPrefix(pkg.GetName(), "postgresql") && cmp.Or(p.GetLocale(), "C.UTF-8") != "C.UTF-8" {
			add("locale", "a new machine's PostgreSQL cluster gets the pool's locale, and sorts text unlike the existing ones",
				"set locale: C.UTF-8 before you add a replica")
		}
	}
	if len(p.GetNetworking().GetRoutes()) > 0 {
		add("routes", "with DHCP and systemd-networkd, the new agent rewrites a drop-in that could cost a machine its network at a reboot",
			"upgrade its agents before the next reboot")
	}
}

// checkOverruns reports the timers whose job can still be running when its next run is due.
func checkOverruns(p *provisionrv1.PoolSpec, add addDifference) {
	for _, timer := range p.GetTimers() {
		if _, err := schedule.Parse(timer.GetSchedule(), ""); err != nil {
			continue // The agent cannot tell when such a timer is due either.
		}
		interval, _ := spec.Intervals(timer.GetSchedule())
		if timer.GetTimeout() == nil || timer.GetTimeout().AsDuration() >= interval {
			add("timer-overrun", "`verify` fails while the job of timer "+timer.GetName()+" runs past its next start; the machine stays in service",
				"if the job can take that long, run it less often, or give it a timeout below its interval")
		}
	}
}

// checkTimerUsers reports the timers that could not read their own script, because adoption had created its directory for root alone.
func (s *storedState) checkTimerUsers(p *provisionrv1.PoolSpec, add addDifference) {
	adopted := slices.ContainsFunc(spec.Providers(p), func(name string) bool { return s.provider(name).GetSpec().GetStatic() != nil })
	for _, timer := range p.GetTimers() {
		if adopted && cmp.Or(timer.GetUser(), "root") != "root" {
			add("timer-user", "timer "+timer.GetName()+" begins to run on the adopted machines where it failed with \"Permission denied\"",
				"remove the timer first if its job must not run")
		}
	}
}

func checkPackages(p *provisionrv1.PoolSpec, add addDifference) {
	var pinned []string
	for _, pkg := range p.GetPackages() {
		if pkg.GetVersion() != "" {
			pinned = append(pinned, pkg.GetName())
		}
	}
	if len(pinned) > 0 {
		add("pinned", "automatic upgrades skip "+text.Few(pinned)+", and a pinned version is installed with the dependencies that match it",
			"raise the versions yourself for security fixes; a working machine is not replaced while no repository offers them")
	}
	if cmp.Or(p.GetOsPolicy().GetUnattendedUpgrades(), "off") == "off" {
		return
	}
	distribution := p.GetOs().GetDistribution()
	if !distro.UsesDnf(distribution) && len(p.GetServices()) > 0 {
		add("upgrade-restarts", "its services also restart after an automatic upgrade of their package or of interpreted code that they use",
			"set rollout.windows if they may restart only at certain times")
	}
	const releaseFile = "/etc/dnf/vars/releasever"
	namesRelease := slices.ContainsFunc(p.GetFiles(), func(f *provisionrv1.File) bool { return f.GetPath() == releaseFile && !f.GetAbsent() })
	if distribution == distro.Amazon && namesRelease {
		add("amazon-release", "automatic upgrades come from the release in "+releaseFile+", instead of the latest",
			"name newer releases there to get security fixes, or remove the file")
	}
}

func checkFilesystems(p *provisionrv1.PoolSpec, add addDifference) {
	if len(p.GetFilesystems()) > 0 {
		add("needs-filesystems", "its services and timers do not start while one of its file systems is missing",
			"remove from filesystems any that the services must be able to start without")
	}
	setsUID := slices.ContainsFunc(p.GetUsers(), func(u *provisionrv1.UserAccount) bool { return u.Uid != nil })
	setsGID := slices.ContainsFunc(p.GetGroups(), func(g *provisionrv1.Group) bool { return g.Gid != nil })
	if mountsKeptDisk(p) && (setsUID || setsGID) {
		add("disk-owners", "a new machine does not start its services if a uid or gid differs from the one that its kept disk has recorded",
			"before the next replacement, compare them with the owners of the disk's files")
	}
	paths := []string{p.GetSwap().GetPath()}
	for _, f := range p.GetFilesystems() {
		paths = append(paths, f.GetPath())
	}
	for _, below := range paths {
		if strings.HasPrefix(below, "/mnt/") {
			add("late-mount", "if /mnt is a cloud's temporary disk, "+below+" is set up later in the boot", "nothing to do: nothing is remounted")
		}
	}
}

func (s *storedState) checkLastBackups(p *provisionrv1.PoolSpec, add addDifference) {
	// Only the local provider keeps the default directory outside its machines.
	repository := spec.Backups(p).GetRepository()
	onHost := repository == spec.LocalRepository && s.onlyLocal(p)
	if strings.HasPrefix(repository, "/") && !onHost {
		add("backup-own-disk", "its backups in "+repository+" may be on the machines' own disks, so plans do not count on them",
			"name a repository on the network, which also gives each machine a last backup before it is deleted")
		return
	}
	add("last-backup", "replacements, shrinks and its deletion wait for a last backup, and stop if that fails and the data exists nowhere else",
		"check that its backups work, and allow for their duration in timeouts")
	if p.GetTtl() != nil {
		add("ttl-last-backup", "its machines are backed up when its ttl ends, and stay if that fails and the data exists nowhere else",
			"check that its backups work; `provisionr delete machine` removes a machine without a last backup")
	}
}

func checkSnapshots(b *provisionrv1.Backups, add addDifference) {
	add("backup-suspect", "a snapshot that has lost a path or three quarters of its size is restored only on request, and fails drills",
		"run `provisionr backup accept` after you delete that much data on purpose")
	for _, dir := range b.GetPaths() {
		for _, pattern := range b.GetExclude() {
			if excludesAll(pattern, dir) {
				add("backup-excluded", "its backups fail, because the exclude pattern "+pattern+" leaves out all of "+dir,
					"narrow the pattern now: the existing snapshots lack that data too")
			}
		}
	}
	if b.GetStartFrom() != "" {
		add("start-from", "a new machine keeps its services down, instead of starting them empty, while it cannot read the repository",
			"check the repository's password and credentials with `provisionr backup list`")
	}
}

// excludesAll reports whether one of restic's exclude patterns matches a directory, one of its parents, or everything in it. A relative
// pattern matches at any depth, so "cache" excludes /var/cache/uploads.
func excludesAll(pattern, dir string) bool {
	if !path.IsAbs(pattern) {
		pattern = "/**/" + pattern
	}
	const anyFile = "the name of any file" // It stands for the directory's contents, which a pattern such as * matches.
	return matchesPrefix(strings.Split(path.Clean(pattern), "/"), strings.Split(path.Join(dir, anyFile), "/"))
}

// matchesPrefix reports whether the patterns match the first names of a path, one each. The pattern ** matches any number of names.
func matchesPrefix(patterns, names []string) bool {
	if len(patterns) == 0 || len(names) == 0 {
		return len(patterns) == 0
	}
	if patterns[0] == "**" {
		return matchesPrefix(patterns[1:], names) || matchesPrefix(patterns, names[1:])
	}
	matches, _ := path.Match(patterns[0], names[0]) // A malformed pattern matches nothing.
	return matches && matchesPrefix(patterns[1:], names[1:])
}

func checkDrills(p *provisionrv1.PoolSpec, add addDifference) {
	runsInDrill := func(c *provisionrv1.Command) bool { return len(c.GetAfter()) == 0 && c.GetOncePer() != "pool" }
	// A drill is a test restore on a machine that is cut off from the network. If the repository is a mounted directory, the machine
	// stays online until it has fetched the snapshot, so the pool is not affected.
	repository := p.GetBackups().GetRepository()
	mounted := strings.HasPrefix(repository, "/") && repository != spec.LocalRepository
	if !mounted && slices.ContainsFunc(p.GetCommands(), runsInDrill) {
		add("drill-offline", "its commands have no network in a drill of its backups",
			"if they download software, set backups.drill.onlineSetup after the upgrade")
	}
	if len(p.GetServices())+len(p.GetChecks()) > 0 {
		add("drill-services", "a drill of its backups also watches its services and runs its checks, and can fail on them",
			"if a service cannot run on one isolated machine, stop it in backups.drill.check")
	}
}
