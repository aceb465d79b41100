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

// checkBackups refuses changes that would give the pool's machines the password of another pool's backup repository: restoring that
// pool's backup in a drill (a test restore), or starting from it without the operator role on that pool.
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
// they can delete the snapshots of all pools. joins is set if the change makes the pool use that repository.
func (c change) checkStorage(joins bool) error {
	storage := repository.Pool(c.snapshot, c.name).GetDefaultRepository()
	if storage == nil && joins {
		storage = c.snapshot.Cluster().GetDefaultRepository()
	}
	inherited := func(p *provisionrv1.Pool) []string {
		if !spec.TakesDefaultRepository(p.GetSpec()) {
			return nil
		}
		return slices.Sorted(maps.Keys(repository.Inherited(storage, p).Environment))
	}
	const action = "getting the credentials of the default repository, which all pools share,"
	if joins && len(tmpl.Secrets(storage.GetUrl())) > 0 {
		return c.errNeedsClusterRole(action).WithHint("set backups.repository and backups.secret, or ask such an operator to turn the backups on")
	}
	if gained := subtract(inherited(c.after), inherited(c.before)); len(gained) > 0 {
		return c.errNeedsClusterRole(action).
			WithHint("set your own %s in backups.environment, or ask such an operator to make this change", strings.Join(gained, " and "))
	}
	return nil
}
