package pkg

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
)

// operation is what a transaction does to one package. The version is empty for a removal.
type operation struct{ name, version string }

// consequences returns diff lines for the indirect effects of a change: the packages that the package manager would also install,
// replace or remove because of dependencies and conflicts. For example, installing nginx may give "+nginx-common 1.22.1". If the
// simulation fails, it returns one line that says so.
func (p *packages) consequences(ctx context.Context, c *change) (lines []string) {
	if len(c.install)+len(c.remove) == 0 {
		return nil
	}
	var operations []operation
	in, _, err := p.state(ctx)
	if err == nil {
		err = p.chooseVersions(ctx, c)
	}
	if err == nil {
		operations, err = p.manager.foresee(ctx, c)
	}
	if err != nil {
		return []string{"the machine's present package lists do not show what else would change: " + err.Error()}
	}
	slices.SortStableFunc(operations, func(a, b operation) int { return cmp.Compare(a.name, b.name) })
	for _, o := range slices.Compact(operations) {
		if c.mentions(o.name) {
			continue
		}
		// An upgrade gets both a "-" and a "+" line, a removal only the first, and a new package only the second.
		if have := in.versions[o.name]; have != "" || o.version == "" {
			lines = append(lines, "-"+describePackage(o.name, have, ""))
		}
		if o.version != "" {
			lines = append(lines, "+"+o.name+" "+o.version)
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return slices.Insert(lines, 0, "because of dependencies and conflicts:")
}

// foresee simulates a change with apt-get, and returns all of its operations.
func (a *apt) foresee(ctx context.Context, c *change) (all []operation, err error) {
	output, err := a.simulateWithDependencies(ctx, c)
	for _, step := range packager.ParseAptSimulation(output) {
		if step.Action != packager.AptPurge {
			all = append(all, operation{name: step.Name, version: step.NewVersion})
		}
	}
	return all, err
}

// foresee runs dnf with --assumeno, and returns the operations of the transactions that it proposes.
func (d *dnf) foresee(ctx context.Context, c *change) (all []operation, err error) {
	const verb = "ask dnf what it would change"
	options := slices.DeleteFunc(d.args(), func(arg string) bool { return arg == "-y" || arg == "-q" })
	options = append(options, "--assumeno", "--setopt=clean_requirements_on_remove=False")
	if len(c.heldToChange) > 0 {
		options = append(options, ignoreHolds)
	}
	install := []string{"install"}
	for _, t := range c.install {
		install = append(install, t.argument("-"))
	}
	for _, request := range [][]string{install, append([]string{"remove"}, c.remove...)} {
		// The request is a verb without packages.
		if len(request) == 1 {
			continue
		}
		r, err := d.host.Commands.Run(ctx, host.Command{Path: "dnf", Args: slices.Concat(options, request), Timeout: d.limits.update})
		if err != nil {
			return nil, fmt.Errorf("cannot %s: %w", verb, err)
		}
		table, _, shown := strings.Cut(string(r.Stdout), "Transaction Summary")
		// --assumeno makes dnf exit with an error even for a valid transaction, so it has failed only if it printed no table.
		if !shown && r.Exit != 0 {
			return nil, packager.Classify(verb, r)
		}
		all = append(all, parseDnfTable(table)...)
	}
	return all, nil
}

// parseDnfTable reads rows of NAME ARCHITECTURE VERSION REPOSITORY SIZE below headings such as "Installing dependencies:".
func parseDnfTable(table string) (all []operation) {
	var heading string
	for line := range strings.Lines(table) {
		switch f := strings.Fields(line); {
		case len(f) == 0:
		case line[0] != ' ':
			heading = strings.TrimSuffix(f[0], ":")
		// The package of the previous row replaces this one, which is therefore removed.
		case f[0] == "replacing" && len(f) > 2 && len(all) > 0:
			name := f[1]
			if len(f) == 3 { // dnf 4 prints NAME.ARCHITECTURE VERSION.
				name = strings.TrimSuffix(name, filepath.Ext(name))
			}
			if name != all[len(all)-1].name { // dnf 5 also lists the old version of an upgrade in this way.
				all = append(all, operation{name: name})
			}
		// Too few columns for a package's row.
		case len(f) < 5:
		case heading == "Removing":
			all = append(all, operation{name: f[0]})
		case heading == "Installing", heading == "Upgrading", heading == "Downgrading":
			all = append(all, operation{name: f[0], version: strings.TrimPrefix(f[2], "0:")})
		}
	}
	return all
}
