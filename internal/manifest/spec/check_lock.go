package spec

import (
	"regexp"

	"github.com/provisionr/provisionr/internal/machine/distro"
	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// These are the values of packageLock besides the ID of an existing lock.
const (
	// AutoLock makes a pool resolve and pin its own package versions.
	AutoLock = "auto"
	// DefaultLock is what the servers store for a pool that they lock because its manifest omits packageLock. Since nobody asked for
	// this lock, it differs from AutoLock in leaving machines as they are: it begins only at the versions that they run, and continues
	// their image's automatic security upgrades. In a request, it means the same as an omitted value.
	DefaultLock = "default"
	// NoLock opts out of the default.
	NoLock = "none"
)

// EffectiveLock returns which package lock a stored pool gets: "" for none, [AutoLock] for one of its own, or an ID.
func EffectiveLock(p *provisionrv1.PoolSpec) string {
	switch p.GetPackageLock() {
	case NoLock:
		return ""
	case DefaultLock:
		return AutoLock
	}
	return p.GetPackageLock()
}

// LeavesLockToServers reports whether a requested pool neither asks for a package lock nor opts out of one.
func LeavesLockToServers(p *provisionrv1.PoolSpec) bool {
	return p.GetPackageLock() == "" || p.GetPackageLock() == DefaultLock
}

var lockID = regexp.MustCompile(`^[0-9a-f]{16}$`)

func checkPackageLock(d *document, spec *provisionrv1.PoolSpec) {
	const field = "spec.packageLock"
	switch lock, distribution := spec.GetPackageLock(), spec.GetOs().GetDistribution(); {
	case LeavesLockToServers(spec), lock == NoLock:
	case lock != AutoLock && !lockID.MatchString(lock):
		d.addProblem(field, "write auto, none, or the ID that `provisionr lock show POOL` prints", "%s is not the ID of a lock", wording.Show(lock))
	case distro.UsesDnf(distribution):
		d.addProblem(field, "remove it; `provisionr verify` still reports where machines differ", "needs apt, and %s uses dnf", distribution)
	case spec.GetMode() == "audit":
		d.addProblem(field, "remove it until the pool has mode: enforce", "cannot be combined with mode: audit, which installs nothing")
	}
}
