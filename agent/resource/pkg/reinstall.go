package pkg

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/shipped"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/interruption"
	"github.com/provisionr/provisionr/internal/text"
)

const (
	// asideSuffix ends the names under which a reinstallation unpacks the files that it must not overwrite.
	asideSuffix = ".provisionr-aside"
	// listRefreshInterval is the minimum time between updates of the package lists when they lack the version to reinstall.
	listRefreshInterval = time.Hour
)

// reinstaller is the resource that reinstalls a listed package whose programs or libraries were edited or removed. Its kind is not
// "package", so that its failure does not block the resources that depend on packages.
type reinstaller struct {
	all            *packages
	apt            *apt
	watch          *shipped.Watch
	listsRefreshed time.Time
}

func newReinstaller(s *desired.State, all *packages) []converge.Resource {
	a, ok := all.manager.(*apt)
	if !ok {
		return nil
	}
	return []converge.Resource{&reinstaller{all: all, apt: a, watch: shipped.NewWatch(all.host, s.Pool)}}
}

// Name implements converge.Resource.
func (r *reinstaller) Name() string { return "reinstall/packages" }

// Traits implements converge.Resource.
func (r *reinstaller) Traits() converge.Traits {
	return converge.Traits{
		After: []string{"package"},
		// Only dpkg's database is watched. The packages' own files are too many, so the periodic full check finds changes to them.
		Triggers: r.apt.triggers(),
		Baseline: r.baseline,
	}
}

// baseline makes later comparisons save their results. The agent calls it before it applies a desired state, but a preview does not.
func (r *reinstaller) baseline() error {
	r.watch.Save()
	return nil
}

// damage returns the files that need to be restored. It returns none during a transaction, and omits packages that are about to get
// another version.
func (r *reinstaller) damage(ctx context.Context) ([]shipped.Damage, error) {
	c, err := r.all.compare(ctx)
	if err != nil || c.repair {
		return nil, err
	}
	damage, err := r.watch.Compare()
	return slices.DeleteFunc(damage, func(d shipped.Damage) bool {
		return slices.ContainsFunc(c.install, func(t target) bool { return t.name == d.Package })
	}), err
}

// Check implements converge.Resource.
func (r *reinstaller) Check(ctx context.Context) (converge.Change, error) {
	damage, damageErr := r.damage(ctx)
	left, err := r.ownDiversions()
	var lines []string
	for _, d := range damage {
		lines = append(lines, d.String())
	}
	if len(left) > 0 {
		lines = append(lines, "a reinstallation was interrupted")
	}
	return converge.Change{
		Diff: textdiff.Bound(strings.Join(lines, "\n")),
		Vet:  r.vet, Interruptions: r.interruptions,
	}, errors.Join(damageErr, err)
}

// reinstallation returns the change that installs the damaged packages again, whether or not they are held.
func reinstallation(damage []shipped.Damage) *change {
	c := &change{reinstall: true}
	for _, d := range damage {
		if !slices.Contains(c.heldToChange, d.Package) {
			c.heldToChange = append(c.heldToChange, d.Package)
			c.install = append(c.install, target{name: d.Package, version: d.Version, have: d.Version})
		}
	}
	return c
}

// vet fails early if the packages are unavailable, so that the machine does not request permission to
// interrupt its services in vain.
func (r *reinstaller) vet(ctx context.Context) error {
	damage, err := r.damage(ctx)
	if err != nil || len(damage) == 0 {
		return err
	}
	if err = r.checkAvailable(ctx, damage); !errs.Is(err, errs.NotFound) || time.Since(r.listsRefreshed) < listRefreshInterval {
		return err
	}
	if err := r.apt.update(ctx); err != nil {
		return err
	}
	r.listsRefreshed = time.Now()
	return r.checkAvailable(ctx, damage)
}

// checkAvailable returns an error if no repository has any of the damaged packages. apt-get itself would skip them and report success.
func (r *reinstaller) checkAvailable(ctx context.Context, damage []shipped.Damage) error {
	if effects, err := r.apt.sideEffects(ctx, reinstallation(damage)); err != nil || len(effects) > 0 {
		return err
	}
	return errs.New(errs.NotFound, "%s, and no repository offers version %s to restore it from", damage[0], damage[0].Version).
		WithHint("give the package a version that is on offer, or keep the change with `dpkg-divert --no-rename %s`", damage[0].Path)
}

// interruptions describes the reinstallation if services are running, because a package's scripts may restart them.
func (r *reinstaller) interruptions(ctx context.Context) (interruption.List, error) {
	damage, err := r.damage(ctx)
	if err != nil || len(damage) == 0 {
		return nil, err
	}
	return r.all.pool.Disturb(ctx, "reinstall "+text.Few(reinstallation(damage).heldToChange), damage[0].String())
}

// Apply reinstalls the damaged packages. Other modified files of those packages, such as files that the manifest manages, must not be
// overwritten. They are protected with dpkg-divert meanwhile, so that they are in place even when a package's script restarts a
// service.
func (r *reinstaller) Apply(ctx context.Context) error {
	return r.all.inTransaction(ctx, func() (err error) {
		if err := r.endDiversions(ctx); err != nil {
			return err
		}
		damage, err := r.damage(ctx)
		if err != nil || len(damage) == 0 {
			return err
		}
		spared, err := r.watch.Spared(damage)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, r.endDiversions(context.WithoutCancel(ctx))) }()
		for _, name := range spared {
			if err := r.divert(ctx, "--add", name); err != nil {
				return err
			}
		}
		return r.all.manager.transact(ctx, reinstallation(damage))
	})
}

func (r *reinstaller) divert(ctx context.Context, action, name string) error {
	args := []string{"--local", "--no-rename", "--divert", name + asideSuffix, action, name}
	return r.apt.run(ctx, "keep "+name+" through a reinstallation", host.Command{Path: "dpkg-divert", Args: args})
}

// ownDiversions returns the diversions that Apply has made.
func (r *reinstaller) ownDiversions() ([]shipped.Diversion, error) {
	all, err := shipped.Diversions(r.all.host)
	return slices.DeleteFunc(all, func(d shipped.Diversion) bool { return d.To != d.From+asideSuffix }), err
}

func (r *reinstaller) endDiversions(ctx context.Context) error {
	own, err := r.ownDiversions()
	for _, d := range own {
		err = errors.Join(err, conffile.RemoveAll(r.all.host, d.To), r.divert(ctx, "--remove", d.From))
	}
	return err
}

// adviseUnrepaired adds advice about the modified files that the agent does not restore to the result of a proof.
func adviseUnrepaired(h *host.Host, v prove.Verdict) prove.Verdict {
	files, _ := shipped.Unrepaired(h) // The resource fails if it cannot keep this list.
	if len(files) == 0 {
		return v
	}
	return v.Advising("not restored", []string{text.Few(files)},
		"restore a file with `apt-get reinstall PACKAGE`, or keep it with `dpkg-divert --no-rename FILE`")
}
