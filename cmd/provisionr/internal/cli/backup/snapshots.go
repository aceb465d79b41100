package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	latest        = "latest"
	snapshotUsage = `the ID of a snapshot, from "provisionr backup list"`
)

func moment(s *provisionrv1.Snapshot) string { return s.GetTime().AsTime().Format(time.RFC3339) }

func newList(o *session.Options) *cobra.Command {
	var f render.Output
	cmd := &cobra.Command{
		Use: "list TARGET...", Short: "List the snapshots that machines can be restored to",
		Long: `List the snapshots that machines can be restored to, oldest first. An inherited one comes from another pool, or from one
of the same name that was deleted or is in another cluster. It is never deleted.`,
		Example: "  provisionr backup list db", ValidArgsFunction: object.CompleteSelector(o),
		RunE: o.Run(func(ctx context.Context, c *session.Client, machines []string) error {
			all, seen := &provisionrv1.ListSnapshotsResponse{}, map[string]bool{}
			t := render.Table{Header: []string{"SNAPSHOT", "SLOT", "TIME", "AGE", "NOTE"}}
			for _, name := range machines {
				list, err := c.Machines.ListSnapshots(ctx, &provisionrv1.GetMachineRequest{Name: name})
				if err != nil {
					return err
				}
				for _, s := range slices.DeleteFunc(list.Snapshots, func(s *provisionrv1.Snapshot) bool { return seen[s.Id] }) {
					all.Snapshots, seen[s.Id] = append(all.Snapshots, s), true
					t.Add(s.Id, s.Slot, moment(s), render.Age(s.Time), note(s, list.Latest))
				}
			}
			return f.Message(o.Streams.Out, all, func() { t.Write(o.Streams.Out) })
		}),
	}
	f.Register(cmd, "text", "json", "yaml")
	return target.Verb{Kind: target.Machine, Takes: target.Several}.Bind(o, cmd)
}

func note(s *provisionrv1.Snapshot, latestID string) string {
	var words []string
	if s.Id == latestID {
		words = append(words, latest)
	}
	if s.Inherited {
		words = append(words, "inherited")
	}
	return strings.Join(words, ", ")
}

func newRestore(o *session.Options) *cobra.Command {
	var id string
	var yes bool
	cmd := &cobra.Command{
		Use: "restore MACHINE", Short: "Replace a machine's data with a snapshot",
		Long: `Replace a machine's data with a snapshot. The snapshot is first fetched and verified beside the data, which needs room for
both. In the machine's turn its services stop, and the present data is set aside on the same disk until you delete it.`,
		Example:           "  provisionr backup restore db-1\n  provisionr backup restore db-1 --snapshot 4f2a91c0",
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			m, err := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: args[0]})
			if err != nil {
				return err
			}
			slot, pool := m.GetSpec().GetSlot(), m.GetSpec().GetPool()
			backups, err := backupsOf(ctx, c, pool)
			if err != nil {
				return err
			}
			s, err := find(ctx, c, slot, id)
			if err != nil {
				return err
			}
			fmt.Fprintln(o.Streams.Err, render.Clean(fmt.Sprintf("snapshot %s of %s is from %s, %s ago", s.Id, s.Slot, moment(s), render.Age(s.Time))))
			fmt.Fprintf(o.Streams.Err, "! %s\n", render.Clean(effect(backups, slot)))
			if err := session.Confirm(ctx, o.Streams, yes, "restore "+slot+"?"); err != nil {
				return err
			}
			return run(ctx, o, c, pool, "restore", map[string]string{"machine": slot, "snapshot": s.Id})
		}),
	}
	cmd.Flags().StringVar(&id, "snapshot", latest, snapshotUsage)
	session.RegisterYes(cmd, &yes)
	return target.Verb{Kind: target.Machine, Takes: target.One, Disrupts: true}.Bind(o, cmd)
}

func find(ctx context.Context, c *session.Client, slot, id string) (*provisionrv1.Snapshot, error) {
	list, err := c.Machines.ListSnapshots(ctx, &provisionrv1.GetMachineRequest{Name: slot})
	if err != nil {
		return nil, err
	}
	for _, s := range list.Snapshots {
		if strings.HasPrefix(id, s.Id) || id == latest && s.Id == list.Latest {
			return s, nil
		}
	}
	return nil, errs.New(errs.NotFound, "%s has no snapshot %q", slot, id).WithHint("see `provisionr backup list %s`", slot)
}

func effect(b *provisionrv1.Backups, slot string) string {
	if len(b.Paths) == 0 {
		return "it is loaded into the running services of " + slot + "; their present data is kept only if the script dump still works"
	}
	return fmt.Sprintf("the services of %s stop, and it replaces %s; the present data is kept aside", slot, strings.Join(b.Paths, ", "))
}
