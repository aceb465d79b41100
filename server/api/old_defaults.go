package api

import (
	"slices"

	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// keepOldDefaults fills in, in place, the file attributes and shells that the first release stored as defaults and this one leaves to
// the machine. Otherwise an unchanged manifest would start a rollout that removes them.
func keepOldDefaults(snapshot *state.Snapshot, o *provisionrv1.Object) {
	if snapshot.Revision(spec.Name(o), 1).GetCaller() != nil {
		return // That release recorded no revisions, so it did not create this pool.
	}
	keep := func(field *string, stored, oldDefault string) {
		if *field == "" && stored == oldDefault {
			*field = stored
		}
	}
	stored, wanted := snapshot.Pool(spec.Name(o)).GetSpec(), o.GetPool().GetSpec()
	for _, f := range wanted.GetFiles() {
		i := slices.IndexFunc(stored.GetFiles(), func(old *provisionrv1.File) bool { return old.GetPath() == f.GetPath() })
		if i < 0 || f.GetAbsent() || f.GetLink() != "" {
			continue
		}
		mode := "0644"
		if f.GetDirectory() {
			mode = "0755"
		}
		keep(&f.Mode, stored.Files[i].GetMode(), mode)
		keep(&f.Owner, stored.Files[i].GetOwner(), "root")
		keep(&f.Group, stored.Files[i].GetGroup(), "root")
	}
	for _, u := range wanted.GetUsers() {
		i := slices.IndexFunc(stored.GetUsers(), func(old *provisionrv1.UserAccount) bool { return old.GetName() == u.GetName() })
		if i >= 0 && !u.GetAbsent() {
			keep(&u.Shell, stored.Users[i].GetShell(), "/bin/bash")
		}
	}
}
