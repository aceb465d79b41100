package spec

import (
	"regexp"

	"github.com/provisionr/provisionr/internal/machine/distro"
	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// AutoLock is the value of packageLock that makes a pool resolve and pin its own package versions. Any other value is the ID of an
// existing lock.
const AutoLock = "auto"

var lockID = regexp.MustCompile(`^[0-9a-f]{16}$`)

func checkPackageLock(d *document, spec *provisionrv1.PoolSpec) {
	const field = "spec.packageLock"
	switch lock, distribution := spec.GetPackageLock(), spec.GetOs().GetDistribution(); {
	case lock == "":
	case lock != AutoLock && !lockID.MatchString(lock):
		d.addProblem(field, "write auto, or the ID that `provisionr lock show POOL` prints", "%s is not the ID of a lock", wording.Show(lock))
	case distro.UsesDnf(distribution):
		d.addProblem(field, "remove it; `provisionr verify` still reports where machines differ", "needs apt, and %s uses dnf", distribution)
	case spec.GetMode() == "audit":
		d.addProblem(field, "remove it until the pool has mode: enforce", "cannot be combined with mode: audit, which installs nothing")
	}
}
