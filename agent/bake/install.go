//go:build linux

package bake

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/download"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/resource/locale"
	"github.com/provisionr/provisionr/agent/resource/pkg"
	"github.com/provisionr/provisionr/agent/resource/proxy"
	"github.com/provisionr/provisionr/agent/resource/repo"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// tries bounds the attempts to apply a resource whose source does not answer.
const tries = 4

// oven installs one recipe.
type oven struct {
	host     *host.Host
	log      *slog.Logger
	state    *desired.State
	packages *pkg.Baking
	// base is the machine before the packages.
	base tree
}

// install installs a recipe, and returns the packages and downloads that it leaves to each machine.
func install(ctx context.Context, h *host.Host, r *agentv1.Recipe, log *slog.Logger) (leftOut []string, err error) {
	s := &desired.State{Machine: r.GetMachine(), Pool: r.GetPool()}
	o := &oven{host: h, log: log, state: s}
	settings := slices.DeleteFunc(slices.Concat(download.New(s, h), file.New(s, h)), func(r converge.Resource) bool {
		first, ok := r.(converge.Preceding)
		return !ok || len(first.Before()) == 0
	})
	if err := o.apply(ctx, slices.Concat(proxy.New(s, h), settings, repo.New(s, h))...); err != nil {
		return nil, err
	}
	if leftOut, err = o.installPackages(ctx); err != nil {
		return nil, err
	}
	// A download may need an owner that a package makes, or a source that only the pool's machines reach.
	for _, d := range download.New(s, h) {
		if err := o.apply(ctx, d); err != nil {
			log.Warn("a download is left out", "error", err)
			leftOut = append(leftOut, strings.TrimPrefix(d.Name(), "download/"))
		}
	}
	// The proxy's address may hold a password.
	direct := &desired.State{Machine: &agentv1.MachineComponent{Os: s.Machine.GetOs()}}
	return leftOut, o.apply(ctx, proxy.New(direct, h)...)
}

// apply converges resources in their order.
func (o *oven) apply(ctx context.Context, resources ...converge.Resource) error {
	ordered, err := converge.Order(resources)
	if err != nil {
		return err
	}
	for _, r := range ordered {
		err := applyOnce(ctx, r)
		for try := 1; try < tries && errs.Is(err, errs.Unavailable) && times.Sleep(ctx, time.Second<<try); try++ {
			err = applyOnce(ctx, r)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", r.Name(), err)
		}
	}
	return nil
}

func applyOnce(ctx context.Context, r converge.Resource) error {
	if diff, err := r.Check(ctx); err != nil || diff.Empty() {
		return err
	}
	return r.Apply(ctx)
}

// installPackages runs the transaction that a pool's machine would, so that the accounts get the same IDs. It then takes out again the
// packages that generated something, and returns them.
func (o *oven) installPackages(ctx context.Context) (gone []string, err error) {
	if o.packages, err = pkg.NewBaking(ctx, o.state, o.host); err != nil {
		return nil, err
	}
	if o.base, err = readTree(o.host.Root); err != nil {
		return nil, err
	}
	startsDaemons := func(r converge.Resource) bool { return strings.HasPrefix(r.Name(), "daemon/") }
	stop := follow(filepath.Join(o.host.Root, dpkgLog))
	err = o.apply(ctx, slices.DeleteFunc(slices.Concat(pkg.New(o.state, o.host), locale.New(o.state, o.host)), startsDaemons)...)
	noted := stop()
	if err != nil {
		return nil, err
	}
	log, err := o.host.ReadFile(dpkgLog)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// Only scripts generate files, and only new packages can be taken out.
	turns := slices.DeleteFunc(newTimeline(string(log), noted), func(t turn) bool { return !o.packages.Scripted(t.name) })
	found, gone, err := o.leaveOut(ctx, turns)
	if err != nil {
		return nil, err
	}
	// A link that the base image has was there before its package was upgraded.
	links := slices.DeleteFunc(found.now.written(o.base, unix.S_IFLNK), func(name string) bool { return !bootLinks.match(name) || o.base.has(name) })
	return gone, o.packages.HoldUnits(links)
}

// leaveOut purges the packages that have generated files. It returns what is left of the installation, and all packages that are gone.
func (o *oven) leaveOut(ctx context.Context, turns timeline) (found *survey, gone []string, err error) {
	if found, err = o.survey(ctx); err != nil {
		return nil, nil, err
	}
	var makers []string
	for _, name := range found.generated {
		by := turns.at(found.now[name].born, found.now[name].changed)
		o.log.Info("a file was generated", "file", name, "by", by)
		makers = append(makers, by...)
	}
	slices.Sort(makers)
	if gone, err = o.packages.Purge(ctx, slices.Compact(makers)); err != nil {
		return nil, nil, err
	}
	if len(gone) > 0 {
		if found, err = o.survey(ctx); err != nil {
			return nil, nil, err
		}
	}
	return found, gone, o.removeAbandoned(found, func(made time.Time) bool {
		by := turns.at(made)
		return len(by) > 0 && !slices.ContainsFunc(by, func(name string) bool { return !slices.Contains(gone, name) })
	})
}

func (o *oven) survey(ctx context.Context) (*survey, error) {
	digests, err := o.packages.Digests(ctx)
	if err != nil {
		return nil, err
	}
	return newSurvey(o.host.Root, o.base, digests)
}

// removeAbandoned removes the data that purged packages keep, as databases do. It fails if any other generated file is left: without it,
// the package that wrote it may not work.
func (o *oven) removeAbandoned(found *survey, gone func(made time.Time) bool) error {
	var left []string
	for _, name := range found.generated {
		if dir := found.abandoned(name, o.base, gone); dir == "" {
			left = append(left, name)
		} else if err := os.RemoveAll(filepath.Join(o.host.Root, dir)); err != nil {
			return err
		}
	}
	if len(left) > 0 {
		return errs.New(errs.Unsupported, "installing the packages generated %s, which machines may not be able to share", text.Few(left)).
			WithHint("set bake: false in the pool")
	}
	return nil
}
