package pkg

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// wantsHold reports whether a package of the manifest should be protected from upgrades by an apt hold or a dnf exclusion. The manifest
// can request that directly. With dnf (holdsPins), pinning an exact version implies it.
func (p *packages) wantsHold(w *agentv1.Package) bool {
	return w.Hold || (p.holdsPins && w.Version != "")
}

// immovable returns the installed packages that must not change as a side effect: the packages at their pinned version, and the
// packages with an apt hold.
func (p *packages) immovable(in *installed) (pinned, held []target) {
	for _, w := range p.want {
		if have := in.versions[w.Name]; !w.Absent && w.Version != "" && p.manager.matches(w.Version, have) {
			pinned = append(pinned, target{name: w.Name, version: have})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(in.held)) {
		if have := in.versions[name]; have != "" {
			held = append(held, target{name: name, version: have})
		}
	}
	return pinned, held
}

// mentions reports whether a change installs or removes a package by name.
func (c *change) mentions(name string) bool {
	return slices.Contains(c.remove, name) || slices.ContainsFunc(c.install, func(t target) bool { return t.name == name })
}

// untouched returns the targets that a change neither installs nor removes.
func (c *change) untouched(targets []target) []target {
	return slices.DeleteFunc(slices.Clone(targets), func(t target) bool { return c.mentions(t.name) })
}

// withDependencies returns c extended by the exact versions of the dependencies that its pinned packages need. For example, pinning
// app=1.0 may need libapp=1.0, where apt-get by itself would choose the newest libapp and fail.
func (a *apt) withDependencies(ctx context.Context, c *change) (*change, error) {
	// Nothing is pinned, so apt-get may choose the versions itself.
	if len(c.pinned) == 0 && !slices.ContainsFunc(c.install, func(t target) bool { return t.version != "" }) {
		return c, nil
	}
	targets := c.aptTargets()
	for _, t := range c.untouched(c.held) {
		targets = append(targets, t.argument("="))
	}
	needed, err := packager.PinDependencies(ctx, a.simulator(c), targets)
	if err != nil {
		return nil, err
	}
	all := *c
	all.install = slices.Clone(c.install)
	for _, argument := range needed {
		name, version, _ := strings.Cut(argument, "=")
		all.install = slices.DeleteFunc(all.install, func(t target) bool { return t.name == name })
		all.install = append(all.install, target{name: name, version: version})
	}
	return &all, nil
}

// simulator returns a function that runs apt's programs with extra settings. apt-get also gets the options of the real transaction for
// c, so that a simulation gives the same result.
func (a *apt) simulator(c *change, settings ...string) packager.Apt {
	return func(ctx context.Context, program string, args ...string) (host.Result, error) {
		options := settings
		if program == "apt-get" {
			options = a.installOptions(c, settings...)
		}
		return a.host.Commands.Run(ctx, host.Command{Path: program, Args: slices.Concat(options, args), Timeout: a.limits.update})
	}
}
