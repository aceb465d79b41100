package deploy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

// NewDown returns the command `cluster down`.
func NewDown(o *session.Options) *cobra.Command {
	d := &deployment{}
	return d.command(o, d.down, &cobra.Command{
		Use:   "down",
		Short: "Remove a cluster's servers from their hosts over SSH",
		Long: `Stop and remove the servers in the file of "provisionr cluster up", and the cluster's context.

The command refuses while pools have machines. It asks first, and lists what remains. Each server's data is set aside on its host,
for you to delete. You can interrupt and repeat the command.`,
	})
}

// down checks that the cluster has no machines, and then uninstalls the server from each listed host.
func (d *deployment) down(ctx context.Context) error {
	var steps []step
	// The check for machines needs running servers, so a repeated `cluster down` cannot make it once servers have stopped. The first
	// run therefore leaves a marker file on every host after the check passes. The check is skipped only if all hosts have the marker
	// and the cluster has no leader.
	members := d.hosts.where((*host).isMember)
	someUnmarked := slices.ContainsFunc(members, func(h *host) bool { return !h.goingDown })
	if someUnmarked || d.hasLeader(ctx) {
		if err := d.checkAndPrintLeftovers(ctx); err != nil {
			return err
		}
		steps = append(steps, step{"make sure that there is still no machine, and remove the context", func(ctx context.Context) error {
			if err := d.checkNoMachines(ctx); err != nil {
				return err
			}
			if err := d.removeContext(); err != nil {
				return err
			}
			return members.each(func(ctx context.Context, h *host) error {
				_, err := h.shell.run(ctx, "mark_going_down")
				return err
			})(ctx)
		}})
	}
	for _, h := range d.hosts.where((*host).installed) {
		steps = append(steps, step{fmt.Sprintf("stop and remove the server on %s, and set its data aside", h.destination), func(ctx context.Context) error {
			out, err := h.shell.run(ctx, "uninstall", h.program)
			remains := strings.Fields(out)
			if h.packaged {
				remains = append(remains, "the package provisionr")
			}
			if len(remains) > 0 && err == nil {
				d.say("remains on %s: the user provisionr, %s", h.destination, strings.Join(remains, ", "))
			}
			return err
		}})
	}
	if err := d.confirmAndRun(ctx, steps...); err != nil {
		return err
	}
	d.say("no listed host runs a server. The data there, on the hosts of removed servers and in backups holds the cluster's keys: " +
		"delete them when you are sure")
	return nil
}

// installed reports whether the host has a server's data, or anything that `cluster up` puts there.
func (h *host) installed() bool {
	return h.identity.Cluster != "" || h.dropIn != "" || len(h.releases) > 0
}

// hasLeader reports whether the cluster has a leader.
func (d *deployment) hasLeader(ctx context.Context) bool {
	members, _ := d.hosts.members(ctx) // An error is treated as having no leader.
	return slices.ContainsFunc(members, func(m member) bool { return m.leader })
}

// checkAndPrintLeftovers prints the resources that will be left unmanaged once the servers are gone. It returns an error if they include
// machines, or a healthy server that the cluster file does not list.
func (d *deployment) checkAndPrintLeftovers(ctx context.Context) error {
	if _, err := d.featureLevel(ctx); err != nil {
		return err
	}
	if err := d.checkNoMachines(ctx); err != nil {
		return err
	}
	members, err := d.hosts.members(ctx)
	if err != nil {
		return err
	}
	for _, m := range members {
		switch h := d.hosts.named(m.name); {
		case h != nil && h.isMember():
		case m.healthProblem == "":
			return errs.New(errs.Conflict, "%s does not list the host of the server %s at %s", d.path, m.name, m.api).WithHint("list all servers")
		default:
			d.say("remains: the server %s at %s, which is not listed (%s)", m.name, m.api, m.healthProblem)
		}
	}
	for _, kind := range []string{"disks", "networks", "pools"} {
		out, err := d.hosts.runCLI(ctx, "get", kind, "-o", "name")
		if err != nil {
			d.say("cannot tell which %s remain: %v", kind, err)
		} else if names := strings.Fields(out); len(names) > 0 {
			d.say("remains unless you delete it first: whatever providers hold for %s", strings.Join(names, ", "))
		}
	}
	return nil
}

func (d *deployment) checkNoMachines(ctx context.Context) error {
	out, err := d.hosts.runCLI(ctx, "get", "machines", "-o", "name")
	if names := strings.Fields(out); err == nil && len(names) > 0 {
		return errs.New(errs.Conflict, "pools still have %s, running or awaited: %s", text.Count(len(names), "machine"), text.Few(names)).
			WithHint("nothing would manage them; first run `provisionr machine leave` for adopted ones, and `provisionr delete pool NAME --wait`")
	}
	return err
}
