package accounts

import (
	"cmp"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

// Owner resolves the user and group of a new file at path to numeric IDs. Both default to root. If either does not exist, the error has
// kind NotFound.
func (r *Reader) Owner(path, user, group string) (host.Owner, error) {
	user, group = cmp.Or(user, "root"), cmp.Or(group, "root")
	if user == "root" && group == "root" {
		return conffile.Self, nil
	}
	db, err := r.Load()
	if err != nil {
		return host.Owner{}, err
	}
	uid, ok := db.UID(user)
	if !ok {
		return host.Owner{}, notFound(path, "user", user)
	}
	gid, ok := db.GID(group)
	if !ok {
		return host.Owner{}, notFound(path, "group", group)
	}
	return host.Owner{UID: uid, GID: gid}, nil
}

func notFound(path, what, name string) error {
	return errs.New(errs.NotFound, "cannot give %s its owner: %s %s does not exist", path, what, name).
		WithHint("list the %s %q under users or groups, or the package that creates it under packages", what, name)
}
