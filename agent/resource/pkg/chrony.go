package pkg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/formertime"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
)

const chrony = "chrony"

// recordTimeDaemon saves the machine's current time daemon and servers before the first change that installs chrony.
func (p *packages) recordTimeDaemon(ctx context.Context, c *change) error {
	adds := slices.ContainsFunc(c.install, func(t target) bool { return t.name == chrony && t.have == "" })
	if !adds || len(formertime.Load(p.host).Packages) > 0 {
		return nil
	}
	in, _, err := p.state(ctx)
	if err != nil {
		return err
	}
	daemons := slices.DeleteFunc(slices.Clone(formertime.Packages), func(name string) bool { return !in.has(name) })
	return conffile.SaveJSON(p.host, formertime.Path, formertime.Record{
		Packages: daemons, Sources: formertime.Sources(p.host, daemons), Implied: !p.listsChrony,
		HadConfig: conffile.Exists(p.host, "/etc/chrony/chrony.conf"),
	})
}

// restoreTimeDaemon reinstates the machine's original time daemon when the machine leaves its cluster, if the agent installed chrony
// without the manifest listing it. A failed exchange is returned as a note for the operator and not as an error, because leaving must
// work even if the repositories are unreachable.
func (p *packages) restoreTimeDaemon(ctx context.Context) (note string, err error) {
	former := formertime.Load(p.host)
	if !former.Implied {
		return "", nil
	}
	in, _, err := p.state(ctx)
	if err != nil {
		return "", err
	}
	if in.has(chrony) {
		byHand := "dnf remove chrony"
		if a, ok := p.manager.(*apt); ok {
			byHand = strings.Join(append([]string{"apt-get install chrony-"}, former.Packages...), " ")
			err = a.exchangeChrony(ctx, former)
		} else {
			// Here chrony has only stopped the other daemon. Unlike dnf, rpm refuses to remove what other packages need.
			_, err = packager.Output(ctx, p.host, "remove chrony", host.Command{Path: "rpm", Args: []string{"--erase", chrony}})
		}
		if err != nil {
			return fmt.Sprintf("chrony stays until you run `%s`: %v", byHand, err), nil
		}
	}
	for _, name := range formertime.Units {
		u, err := p.host.Units.Unit(ctx, name)
		if err == nil && u.File == "enabled" {
			err = p.host.Units.Start(ctx, name)
		}
		if err != nil {
			return fmt.Sprintf("chrony is removed, but %s does not start: %v", name, err), nil
		}
	}
	return "", nil
}

// exchangeChrony removes chrony and installs the former daemons in one transaction, unless that would change another installed package.
func (a *apt) exchangeChrony(ctx context.Context, former formertime.Record) (err error) {
	end, err := a.begin(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, end()) }()
	c := &change{remove: []string{chrony}}
	for _, name := range former.Packages {
		c.install = append(c.install, target{name: name})
	}
	if len(c.install) > 0 {
		_ = a.update(ctx) // The lists that are there may be enough.
	}
	plan, err := packager.Output(ctx, a.host, "remove chrony", host.Command{Path: "apt-get", Args: a.installArgs(c, "--simulate")})
	if err != nil {
		return err
	}
	for _, step := range packager.ParseAptSimulation(plan) {
		if step.Name != chrony && step.OldVersion != "" {
			return errs.New(errs.Conflict, "that also changes package %s", step.Name)
		}
	}
	if former.HadConfig {
		return a.runAptGet(ctx, c, synced...)
	}
	return a.runAptGet(ctx, c, append([]string{"--purge"}, synced...)...)
}
