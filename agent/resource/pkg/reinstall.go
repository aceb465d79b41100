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
	"github.com/provisionr/provisionr/internal/text"
)

const (
	// asideSuffix ends the names under which a reinstallation unpacks the files that it must not overwrite.
	asideSuffix = ".provisionr-aside"
	// searchEvery is how often the lists are fetched for a version that they lack.
	searchEvery = time.Hour
)

// reinstaller restores the programs and libraries of the listed packages. It is a kind of its own, so that its failure blocks nothing.
type reinstaller struct {
	all      *packages
	apt      *apt
	watch    *shipped.Watch
	searched time.Time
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

// After implements converge.Ordered.
func (r *reinstaller) After() []string { return []string{"package"} }

// Triggers implements converge.Triggered. The full check finds changed files, which are too many to watch for events.
func (r *reinstaller) Triggers() []converge.Trigger { return r.apt.triggers() }

// Baseline implements converge.Baselined.
func (r *reinstaller) Baseline() error {
	r.watch.Save()
	return nil
}

// damage finds none during a transaction, nor in a package that is about to get another version.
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
func (r *reinstaller) Check(ctx context.Context) (converge.Diff, error) {
	damage, damageErr := r.damage(ctx)
	left, err := r.setAside()
	var lines []string
	for _, d := range damage {
		lines = append(lines, d.String())
	}
	if len(left) > 0 {
		lines = append(lines, "a reinstallation was interrupted")
	}
	return converge.Diff{Text: textdiff.Bound(strings.Join(lines, "\n"))}, errors.Join(damageErr, err)
}

// reinstallation returns the change that installs the damaged packages again, whether or not they are held.
func reinstallation(damage []shipped.Damage) *change {
	c := &change{reinstall: true}
	for _, d := range damage {
		if !slices.Contains(c.blocked, d.Package) {
			c.blocked = append(c.blocked, d.Package)
			c.install = append(c.install, target{name: d.Package, version: d.Version, have: d.Version})
		}
	}
	return c
}

// Vet implements converge.Vetted: a repair that cannot succeed takes no turn.
func (r *reinstaller) Vet(ctx context.Context) error {
	damage, err := r.damage(ctx)
	if err != nil || len(damage) == 0 {
		return err
	}
	if err = r.offered(ctx, damage); !errs.Is(err, errs.NotFound) || time.Since(r.searched) < searchEvery {
		return err
	}
	if err := r.apt.update(ctx); err != nil {
		return err
	}
	r.searched = time.Now()
	return r.offered(ctx, damage)
}

// offered fails if none of the damaged packages can be had. apt-get itself skips such packages and reports success.
func (r *reinstaller) offered(ctx context.Context, damage []shipped.Damage) error {
	if effects, err := r.apt.sideEffects(ctx, reinstallation(damage)); err != nil || len(effects) > 0 {
		return err
	}
	return errs.New(errs.NotFound, "%s, and no repository offers version %s to restore it from", damage[0], damage[0].Version).
		WithHint("give the package a version that is on offer, or keep the change with `dpkg-divert --no-rename %s`", damage[0].Path)
}

// Interrupts implements converge.Interrupting.
func (r *reinstaller) Interrupts(ctx context.Context) (string, error) {
	damage, err := r.damage(ctx)
	if err != nil || len(damage) == 0 {
		return "", err
	}
	return r.all.pool.Under(ctx, "reinstall "+text.Few(reinstallation(damage).blocked), damage[0].String())
}

// Apply implements converge.Resource. The files that must stay are diverted meanwhile, so that they are in place even when the
// package's script restarts a service.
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

// setAside returns the diversions that Apply has made.
func (r *reinstaller) setAside() ([]shipped.Diversion, error) {
	all, err := shipped.Diversions(r.all.host)
	return slices.DeleteFunc(all, func(d shipped.Diversion) bool { return d.To != d.From+asideSuffix }), err
}

func (r *reinstaller) endDiversions(ctx context.Context) error {
	own, err := r.setAside()
	for _, d := range own {
		err = errors.Join(err, conffile.RemoveAll(r.all.host, d.To), r.divert(ctx, "--remove", d.From))
	}
	return err
}

// noteUnrepaired adds the changed files that stay to a verdict.
func noteUnrepaired(h *host.Host, v prove.Verdict) prove.Verdict {
	files, _ := shipped.Unrepaired(h) // The resource fails if it cannot keep this list.
	if len(files) == 0 {
		return v
	}
	return v.Advising("not restored", []string{text.Few(files)},
		"restore a file with `apt-get reinstall PACKAGE`, or keep it with `dpkg-divert --no-rename FILE`")
}
