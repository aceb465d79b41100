package pkg

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// interruptions describes the packages that Apply would replace or remove while services are running, if any. Such a change may restart or
// stop the services, so the agent defers it until the servers permit an interruption.
func (p *packages) interruptions(ctx context.Context) (interruption.List, error) {
	return p.interrupts(ctx, wholeChange)
}

// interrupts describes the services that a package change would interrupt, if any. part selects the portion of the change to
// consider.
func (p *packages) interrupts(ctx context.Context, part func(*change) *change) (interruption.List, error) {
	_, serves, err := p.pool.Serving(ctx)
	if err != nil || !serves {
		return nil, err
	}
	c, err := p.compare(ctx)
	if err != nil {
		return nil, err
	}
	c = part(c)
	if err := p.chooseVersions(ctx, c); errs.Is(err, errs.NotFound) || errs.Is(err, errs.Invalid) {
		return nil, nil // Apply fails as well, before it changes anything, and says why.
	} else if err != nil {
		return nil, err
	}
	// If nothing is replaced directly, look for indirect interruptions: first the removal of unneeded dependencies, then the side
	// effects of installing new packages.
	if len(c.replaced()) == 0 {
		if err := p.removeUnneeded(ctx, c); err != nil {
			return nil, err
		}
	}
	replaced := c.replaced()
	if len(replaced) == 0 && len(c.install) > 0 {
		// Apply reports a package that cannot be installed.
		if replaced, err = p.manager.sideEffects(ctx, c); errs.Is(err, errs.NotFound) || errs.Is(err, errs.Conflict) {
			return nil, nil
		}
	}
	if err != nil || len(replaced) == 0 {
		return nil, err
	}
	return p.pool.Disturb(ctx, "change packages", strings.Join(replaced, ", "))
}

// applyRest applies the harmless part of a deferred change: it repairs interrupted transactions, and installs new packages if that changes
// no installed package. With dnf it does nothing, because dnf's side effects are not known in advance.
func (p *packages) applyRest(ctx context.Context) error {
	if _, ok := p.manager.(*dnf); ok {
		return nil
	}
	c, err := p.compare(ctx)
	if err != nil {
		return err
	}
	if c = c.additions(); !c.repair && len(c.install) == 0 {
		return nil
	}
	// Check before taking the lock, because this runs repeatedly while the machine waits.
	if others, err := p.manager.sideEffects(ctx, c); err == nil && len(others) > 0 && !c.repair {
		return nil
	}
	return p.apply(ctx, (*change).additions)
}

// replaced describes the packages that change version or are removed.
func (c *change) replaced() []string {
	var phrases []string
	for _, t := range c.install {
		if t.have != "" {
			phrases = append(phrases, t.name+" "+t.have+" to "+cmp.Or(t.version, "another version"))
		}
	}
	for _, name := range c.remove {
		phrases = append(phrases, name+" is removed")
	}
	return phrases
}

// additions returns the part of a change that only adds packages.
func (c *change) additions() *change {
	a := &change{repair: c.repair, keep: c.keep, from: make(map[string]string), onlyAdditions: true}
	a.pinned, a.held = c.pinned, c.held
	for _, t := range c.install {
		if t.have == "" && !t.dependency {
			a.install = append(a.install, t)
			if t.repository != "" {
				a.from[t.name] = t.repository
			}
		}
	}
	return a
}

// sideEffects describes the installed packages that apt-get would replace or remove to make a change.
func (a *apt) sideEffects(ctx context.Context, c *change) ([]string, error) {
	if a.lock != nil {
		return a.lockedSideEffects(ctx, c)
	}
	simulate := host.Command{Path: "apt-get", Args: a.installArgs(c, "--simulate"), Timeout: a.limits.update}
	output, err := packager.Output(ctx, a.host, "ask apt-get what it would change", simulate)
	// A pinned package may need particular versions of its dependencies, which apt-get does not choose by itself.
	if errs.Is(err, errs.Conflict) {
		output, err = a.simulateWithDependencies(ctx, c)
	}
	return describeReplacedAndRemoved(output), err
}

// simulateWithDependencies adds the dependency versions that pinned packages need to a change, and returns the output of apt-get
// --simulate.
func (a *apt) simulateWithDependencies(ctx context.Context, c *change) (string, error) {
	c, err := a.withDependencies(ctx, c)
	if err != nil {
		return "", err
	}
	simulate := host.Command{Path: "apt-get", Args: a.installArgs(c, "--simulate"), Timeout: a.limits.update}
	return packager.Output(ctx, a.host, "ask apt-get what it would change", simulate)
}

// describeReplacedAndRemoved returns a sorted phrase for each installed package that the output of apt-get --simulate replaces or
// removes, such as "libc6 2.36-1 to 2.36-2" or "nano is removed".
func describeReplacedAndRemoved(simulation string) []string {
	var phrases []string
	for _, step := range packager.ParseAptSimulation(simulation) {
		switch {
		case step.Action == packager.AptRemove:
			phrases = append(phrases, step.Name+" is removed")
		case step.Action == packager.AptInstall && step.OldVersion != "":
			phrases = append(phrases, step.Name+" "+step.OldVersion+" to "+step.NewVersion)
		}
	}
	slices.Sort(phrases)
	return slices.Compact(phrases)
}
