package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/logins"
	"github.com/provisionr/provisionr/agent/resource/internal/owners"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// timeout bounds groupadd and groupdel, which wait for locks.
const timeout = 30 * time.Second

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "group", Field: "groups", BeforeServices: true, New: New, Validate: validate}

func validate(s *desired.State, v *desired.Validator) {
	for _, g := range s.Pool.Groups {
		v.Each("group", desired.IsAccount, g.Name)
		v.Once("group", g.Name)
	}
}

// New returns a resource for each listed group, and one that removes unlisted groups.
func New(s *desired.State, h *host.Host) []converge.Resource {
	var list []converge.Resource
	db := accounts.NewReader(h)
	for _, g := range s.Pool.GetGroups() {
		r := &group{host: h, accounts: db, want: g, after: []string{"package", owners.Resource}}
		if g.Absent {
			// Remove accounts first, since this may be their primary group.
			for _, u := range s.Pool.GetUsers() {
				if u.Absent {
					r.after = append(r.after, "user/"+u.Name)
				}
			}
		}
		list = append(list, r)
	}
	return append(list, newUnlisted(group{host: h, accounts: db}, s.Pool))
}

// group is the resource that creates or removes one group.
type group struct {
	host     *host.Host
	accounts *accounts.Reader
	want     *agentv1.Group
	after    []string
}

// Name implements converge.Resource.
func (g *group) Name() string { return "group/" + g.want.Name }

// Traits implements converge.Resource.
func (g *group) Traits() converge.Traits {
	after := g.after
	// A package may be about to create the group.
	if db, err := g.accounts.Load(); err == nil && !g.want.Absent {
		if _, exists := db.Group(g.want.Name); !exists {
			after = append(slices.Clone(after), accounts.Packages)
		}
	}
	return converge.Traits{
		After: after,
		// The group is created even if restoring the IDs of the file owners on kept disks fails, because accounts depend on their groups,
		// and people must be able to log in without those disks.
		Regardless: []string{owners.Resource},
		Triggers:   resource.OnFiles("/etc/group"),
	}
}

// Check implements converge.Resource.
func (g *group) Check(context.Context) (converge.Change, error) {
	db, err := g.accounts.Load()
	if err != nil {
		return converge.Change{}, err
	}
	current, exists := db.Group(g.want.Name)
	switch {
	case g.want.Absent && exists:
		return converge.Change{Diff: "group exists, wanted absent"}, nil
	case g.want.Absent:
	case !exists:
		return converge.Change{Diff: "group is missing"}, nil
	case g.want.Gid != 0 && current.GID != int(g.want.Gid):
		return converge.Change{}, errs.New(errs.Conflict, "cannot give group %s the number %d: it has %d", current.Name, g.want.Gid, current.GID).
			WithHint("existing files use the gid: change it with groupmod(8) and update those files, or remove gid from the manifest")
	}
	return converge.Change{}, nil
}

// Apply implements converge.Resource.
func (g *group) Apply(ctx context.Context) error {
	if d, err := g.Check(ctx); err != nil || d.Empty() {
		return err
	}
	if g.want.Absent {
		return g.remove(ctx, g.want.Name)
	}
	gid, err := owners.ClaimGID(ctx, g.host, g.want.Name, g.want.System, int(g.want.Gid), 0)
	if err != nil {
		return err
	}
	var args []string
	if gid != 0 {
		args = append(args, "--gid", strconv.Itoa(gid))
	}
	if g.want.System {
		args = append(args, "--system")
	}
	if err := g.run(ctx, "groupadd", append(args, g.want.Name)...); err != nil {
		return fmt.Errorf("cannot add group %s: %w", g.want.Name, err)
	}
	return g.accounts.NoteGroup(g.want.Name, true)
}

// remove removes a group, keeps its GID from later ones, and ends the logins that still have it.
func (g *group) remove(ctx context.Context, name string) error {
	db, err := g.accounts.Load()
	if err != nil {
		return err
	}
	now, exists := db.Group(name)
	if exists && now.GID == 0 {
		return errs.New(errs.Invalid, "cannot remove group %s: its number is 0", now.Name).WithHint("remove it from groups")
	}
	if err := g.run(ctx, "groupdel", name); err != nil {
		return fmt.Errorf("cannot remove group %s: %w", name, err)
	}
	if !exists || db.IDs().Groups.Holder(now.GID, name) != "" {
		return nil
	}
	return errors.Join(g.accounts.RetireGroup(ctx, now), logins.EndWithGroup(ctx, g.host, now.GID, func(int) bool { return true }))
}

func (g *group) run(ctx context.Context, path string, args ...string) error {
	_, err := command.Run(ctx, g.host, host.Command{Path: path, Args: args, Timeout: timeout})
	return err
}
