package plan

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// setOwners fills in the owner of each provider that runs on one server's host. The owner is that server. It defaults to the stored
// owner, or else to the cluster's only member. setOwners modifies the objects in place, and rejects a missing or unknown owner.
func setOwners(snapshot *state.Snapshot, objects []*provisionrv1.Object) error {
	var members []string
	for m := range snapshot.Members() {
		members = append(members, m.GetMetadata().GetName())
	}
	for _, o := range objects {
		p := o.GetProvider()
		if !spec.Bound(p) {
			continue
		}
		before, owner := snapshot.Provider(spec.Name(o)), spec.Owner(p)
		switch {
		case owner == "" && spec.ProviderKind(before) == spec.ProviderKind(p):
			owner = spec.Owner(before)
		case owner == "" && len(members) == 1:
			owner = members[0]
		}
		switch {
		case owner == "":
			return errs.New(errs.Invalid, "cannot apply Provider %q: spec.%s.owner is missing: it runs on the host of one member",
				spec.Name(o), spec.ProviderKind(p)).
				WithHint("set owner to one of %s", strings.Join(members, ", "))
		// An unchanged owner is accepted even if that server has left the cluster.
		case !slices.Contains(members, owner) && owner != spec.Owner(before):
			return errs.New(errs.Invalid, "cannot apply Provider %q: there is no member %q", spec.Name(o), owner).
				WithHint("set owner to one of %s", strings.Join(members, ", "))
		}
		spec.SetOwner(p, owner)
	}
	return nil
}

// checkProviderChange rejects new settings with which a provider could not find its existing machines. The servers would consider those
// machines lost and launch replacements, while the old machines kept running unnoticed.
func checkProviderChange(snapshot *state.Snapshot, before, after *provisionrv1.Provider) error {
	name := after.GetMetadata().GetName()
	changedSetting := state.ChangedLocationField(before, after)
	machines := state.MachinesAt(snapshot, name)
	if before == nil || changedSetting == "" || machines == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "cannot change %s of Provider %q: it has %d machines, which would no longer be found", changedSetting, name, machines).
		WithHint("create another Provider and move the pools to it")
}
