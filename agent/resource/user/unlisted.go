package user

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

// skelDir is what useradd(8) copies into a new home directory; maxSkel bounds each file of it.
const (
	skelDir = "/etc/skel"
	maxSkel = 64 << 10
)

// unlisted is the resource for an account that has left the manifest. It deletes the account if the agent created it, and otherwise
// restores its original shell, home and primary group. Other resources revoke its keys, groups and sudo rules first.
type unlisted struct {
	host     *host.Host
	origins  *origins
	name     string
	services serviceRestarter
}

// unlisted returns a resource for each added or changed account that has left the manifest.
func (o *origins) unlisted(h *host.Host, running serviceRestarter) []converge.Resource {
	noted, err := o.records.view()
	if err != nil {
		return nil // user/left reports the error
	}
	var list []converge.Resource
	for _, name := range slices.Sorted(maps.Keys(noted)) {
		if known := noted[name]; !o.listed[name] && (known.Added || known.Before != nil) {
			list = append(list, &unlisted{h, o, name, running})
		}
	}
	return list
}

// Name implements converge.Resource.
func (g *unlisted) Name() string { return "account/" + g.name }

// Traits implements converge.Resource. The account's services and files are handled first.
func (*unlisted) Traits() converge.Traits {
	return converge.Traits{After: []string{"service", "file", "download", "old-file", "old-download", "user"}, WaitsForAll: true}
}

// find returns the account and its origin. It reports false if there is nothing left to do.
func (g *unlisted) find() (u accounts.User, known origin, ok bool, err error) {
	db, err := g.origins.accounts.Load()
	if err != nil {
		return u, known, false, err
	}
	if u, ok = db.User(g.name); !ok {
		return u, known, false, nil
	}
	known, err = g.origins.of(u)
	return u, known, err == nil && (known.Added || known.Before != nil), err
}

// Check implements converge.Resource.
func (g *unlisted) Check(context.Context) (converge.Change, error) {
	u, known, ok, err := g.find()
	if err != nil || !ok {
		return converge.Change{}, err
	}
	text := "account " + g.name + " is not listed any more: "
	if !known.Added {
		return converge.Change{Diff: text + "its original shell, home and primary group are restored", Interruptions: g.interruptions}, nil
	}
	if file := accounts.PackageClaims(g.host, g.name); file != "" {
		return converge.Change{Diff: text + "it stays, because a package needs it (" + file + ")"}, nil
	}
	text += "it is removed"
	used, err := g.userData(known.Home)
	switch {
	case err != nil:
		return converge.Change{}, err
	case used != "":
		text += "; its home directory " + u.Home + " stays, with " + used + " in it"
	case known.Home == "" && conffile.Exists(g.host, u.Home):
		text += "; its home directory " + u.Home + " stays: it was there before"
	}
	return converge.Change{Diff: text, Interruptions: g.interruptions}, nil
}

// Apply implements converge.Resource.
func (g *unlisted) Apply(ctx context.Context) error {
	u, known, ok, err := g.find()
	if err != nil || !ok {
		return err
	}
	if !known.Added {
		if err := g.restore(ctx, u, known.Before); err != nil {
			return err
		}
		known.Before = nil
		return g.origins.set(g.name, known)
	}
	if accounts.PackageClaims(g.host, g.name) != "" {
		return g.origins.forget(g.name)
	}
	units, err := unitsOf(g.host, u, anyProcess)
	if err != nil {
		return err
	}
	if len(units) > 0 {
		return errs.New(errs.Conflict, "cannot remove account %s, which is not listed any more: %s runs as it", g.name, units[0]).
			WithHint("stop it, run it as another account, or list the account under users again")
	}
	if err := remove(ctx, g.host, g.origins.accounts, u); err != nil {
		return err
	}
	if err := g.origins.forget(g.name); err != nil {
		return err
	}
	if used, err := g.userData(known.Home); err != nil || used != "" || known.Home == "" {
		return err
	}
	return conffile.RemoveAll(g.host, known.Home)
}

// userData returns an entry of a home directory that is neither a copy from /etc/skel nor an empty directory, or "".
func (g *unlisted) userData(home string) (string, error) {
	if home == "" {
		return "", nil
	}
	files, err := conffile.List(g.host, home, "*")
	if err != nil {
		return "", err
	}
	for _, name := range files {
		now, err := conffile.Read(g.host, home+"/"+name, maxSkel)
		if err != nil {
			return name, nil
		}
		if skeleton, err := conffile.Read(g.host, skelDir+"/"+name, maxSkel); err != nil || !bytes.Equal(now, skeleton) {
			return name, nil
		}
	}
	dirs, err := conffile.Dirs(g.host, home, "*")
	if err != nil {
		return "", err
	}
	for _, name := range dirs {
		inside, err := conffile.List(g.host, home+"/"+name, "*")
		more, err2 := conffile.Dirs(g.host, home+"/"+name, "*")
		if err := errors.Join(err, err2); err != nil || len(inside)+len(more) > 0 {
			return name, err
		}
	}
	return "", nil
}
