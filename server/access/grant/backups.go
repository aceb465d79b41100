package grant

import (
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/repository"
)

// checkBackups refuses changes that would let a caller with only per-pool rights read another pool's backups. Two settings give this
// pool's machines the password of another pool's repository:
//
//   - backups.drill.of restores another pool's backup as a test. Changing it needs the operator role on the whole cluster.
//
//   - backups.startFrom fills new machines from another pool's backup. It needs the operator role on that pool.
//
// Both are also checked when the pool switches to the cluster's shared default repository, even if their values stay the same.
func (c change) checkBackups() error {
	was, is := c.before.GetSpec().GetBackups(), c.after.GetSpec().GetBackups()
	joinsDefault := spec.TakesDefaultRepository(c.after.GetSpec()) && !spec.TakesDefaultRepository(c.before.GetSpec())
	if of := is.GetDrill().GetOf(); of != was.GetDrill().GetOf() || of != "" && joinsDefault {
		return c.errNeedsClusterRole("changing spec.backups.drill.of")
	}
	from := is.GetStartFrom()
	fromForeignPool := from != "" && from != "self" && !c.operates(from)
	if fromForeignPool && (from != was.GetStartFrom() || joinsDefault) {
		return c.errNeedsPoolRole("spec.backups.startFrom", from)
	}
	return c.checkStorage(joinsDefault)
}

// checkStorage refuses to give a pool the storage credentials of the cluster's default repository if it does not have them yet, because
// those credentials can delete the snapshots of all pools. joinsDefault is set if the change makes the pool start using that
// repository.
func (c change) checkStorage(joinsDefault bool) error {
	// Use the default repository that is recorded for this pool or, for a pool that is just joining it, the cluster's current one.
	storage := repository.Pool(c.snapshot, c.name).GetDefaultRepository()
	if storage == nil && joinsDefault {
		storage = c.snapshot.Cluster().GetDefaultRepository()
	}
	inheritedVariables := func(p *provisionrv1.Pool) []string {
		if !spec.TakesDefaultRepository(p.GetSpec()) {
			return nil
		}
		return slices.Sorted(maps.Keys(repository.Inherited(storage, p).Environment))
	}
	const action = "getting the credentials of the default repository, which all pools share,"
	// Credentials can be in the repository's URL, checked here, or in its environment variables, checked below.
	if joinsDefault && len(tmpl.Secrets(storage.GetUrl())) > 0 {
		return c.errNeedsClusterRole(action).WithHint("set backups.repository and backups.secret, or ask such an operator to turn the backups on")
	}
	if gained := subtract(inheritedVariables(c.after), inheritedVariables(c.before)); len(gained) > 0 {
		return c.errNeedsClusterRole(action).
			WithHint("set your own %s in backups.environment, or ask such an operator to make this change", strings.Join(gained, " and "))
	}
	return nil
}
