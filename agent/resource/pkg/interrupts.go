package pkg

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
)

// Interrupts implements converge.Interrupting: a package that is replaced or removed may take along what runs of it, and restart it.
func (p *packages) Interrupts(ctx context.Context) (string, error) {
	running, err := p.pool.Running(ctx)
	if err != nil || running == "" {
		return "", err
	}
	c, err := p.compare(ctx)
	if err != nil {
		return "", err
	}
	if err := p.locate(ctx, c); errs.Is(err, errs.NotFound) || errs.Is(err, errs.Invalid) {
		return "", nil // Apply fails as well, before it changes anything, and says why.
	} else if err != nil {
		return "", err
	}
	replaced := c.replaced()
	if len(replaced) == 0 && len(c.install) > 0 {
		// Apply reports a package that cannot be installed.
		if replaced, err = p.manager.others(ctx, c); errs.Is(err, errs.NotFound) || errs.Is(err, errs.Conflict) {
			return "", nil
		}
	}
	if err != nil || len(replaced) == 0 {
		return "", err
	}
	return p.pool.Under(ctx, "change packages", strings.Join(replaced, ", "))
}

// ApplyRest implements converge.Divisible: it ends what was interrupted, and adds packages that leave all others as they are.
// With dnf these wait too: what else it changes for them it only says while it does it.
func (p *packages) ApplyRest(ctx context.Context) error {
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
	// Asked before anything is readied: this is called again and again while the rest waits.
	if others, err := p.manager.others(ctx, c); err == nil && len(others) > 0 && !c.repair {
		return nil
	}
	return p.apply(ctx, (*change).additions)
}

// replaced says which packages get another version, or go.
func (c *change) replaced() []string {
	var words []string
	for _, t := range c.install {
		if t.have != "" {
			words = append(words, t.name+" "+t.have+" to "+cmp.Or(t.version, "another version"))
		}
	}
	for _, name := range c.remove {
		words = append(words, name+" goes")
	}
	return words
}

// additions returns the part of a change that only adds packages.
func (c *change) additions() *change {
	a := &change{repair: c.repair, keep: c.keep, from: make(map[string]string), alone: true}
	for _, t := range c.install {
		if t.have == "" {
			a.install = append(a.install, t)
			if t.repository != "" {
				a.from[t.name] = t.repository
			}
		}
	}
	return a
}

// others asks apt-get what it would change of what is installed for packages that are new.
func (a *apt) others(ctx context.Context, c *change) ([]string, error) {
	if adds, err := a.resolve(ctx, c.install); err != nil || len(adds) > 0 {
		return nil, err
	}
	r, err := a.host.Commands.Run(ctx, host.Command{Path: "apt-get", Args: a.installArgs(c, "--simulate"), Timeout: a.limits.update})
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot ask apt-get what it would change: %w", err)
	}
	if r.Exit != 0 {
		return nil, packager.Classify("ask apt-get what it would change", r)
	}
	return parseSimulation(string(r.Stdout)), nil
}

// parseSimulation returns what replaces or removes something of lines as "Inst NAME [OLD] (NEW ARCHIVE [ARCHITECTURE])", where
// what is new has no OLD, and "Remv NAME [OLD]".
func parseSimulation(said string) []string {
	var words []string
	for line := range strings.Lines(said) {
		f := strings.Fields(line)
		switch {
		case len(f) >= 2 && f[0] == "Remv":
			words = append(words, f[1]+" goes")
		case len(f) >= 4 && f[0] == "Inst" && strings.HasPrefix(f[2], "["):
			words = append(words, f[1]+" "+strings.Trim(f[2], "[]")+" to "+strings.TrimPrefix(f[3], "("))
		}
	}
	slices.Sort(words)
	return slices.Compact(words)
}
