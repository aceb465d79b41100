package pool

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/progress"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/api/query"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/fold"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type conditionFlags struct {
	selection object.GetFlags
	wait      waitFlags
	condition string
}

// NewWait returns the command `wait`.
func NewWait(o *session.Options) *cobra.Command {
	var f conditionFlags
	cmd := &cobra.Command{
		Use:   "wait KIND [NAME...] --for CONDITION",
		Short: "Wait until objects are ready, deleted or have certain values",
		Long: `Wait until the named objects, or all selected objects of a kind, meet a condition:

  ready         a machine is ready and undisturbed, or a pool is up to date and its old machines are gone
  deleted       the objects that existed at the start are gone
  FIELD=VALUE   a field selector, with fields as "provisionr get -o yaml" shows them

Except for deleted, the command also waits for the objects to exist. The exit code is 1 after the
timeout, or if a pool's change is halted, rolled back or superseded meanwhile. It is also 1 if
machines have failed for a minute while none makes progress or is within its deadline.

For a pool, the command waits for the generation that is current when it starts, as do "scale --wait"
and "rollout status --wait". A resize continues that generation. A machine is undisturbed if its agent
is connected and it has no failure, turn, reboot or quarantine.`,
		Example: `  provisionr wait pool/web --for ready --timeout 10m
  provisionr wait machines -l env=prod --for status.agent.converged=true
  provisionr wait run/backup-7 --for 'state in (succeeded,failed)'`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: object.CompleteObjects(o),
	}
	cmd.RunE = o.Run(func(ctx context.Context, c *session.Client, args []string) error {
		r, names, err := object.ParseArgs(ctx, target.NewResolver(c, cmd), args)
		if err != nil {
			return err
		}
		if !slices.Contains(object.WatchedKinds, r.Name) {
			return errs.New(errs.Invalid, "cannot wait for %s", r.Name).WithHint("use one of: %s", strings.Join(object.WatchedKinds, ", "))
		}
		return runWait(ctx, c, o.Streams, f, r, names)
	})
	f.selection.RegisterSelectors(cmd)
	f.wait.register(cmd)
	render.RegisterFull(cmd, new(bool))
	cmd.Flags().StringVar(&f.condition, "for", "ready", "ready, deleted or FIELD=VALUE")
	return cmd
}

// runWait watches the selected objects until they meet the condition of --for. For "ready" pools, it first waits for the pools to
// exist, and then follows their rollouts.
func runWait(ctx context.Context, c *session.Client, s render.Streams, f conditionFlags, r object.Resource, names []string) error {
	v, fields := r.View(), f.condition
	deleted := fields == "deleted" || fields == "delete"
	readyPools := fields == "ready" && r.Name == "pools"
	readyMachines := fields == "ready" && r.Name == "machines"
	if deleted || readyPools {
		// These two conditions need no field selector: the watch only checks whether the objects exist.
		fields = ""
	} else if readyMachines {
		// The phase alone is not enough: a machine stays in phase ready for a while when it is interrupted, quarantined or deleted.
		fields = "status.phase=ready,!status.failure,!status.turn,!status.reboot,!status.quarantined,!metadata.deleted"
	}
	condition, err := query.NewSelector(r.Message.ProtoReflect().Descriptor(), "", fields)
	if err != nil {
		return conditionError(r, f.condition, err)
	}
	bounded, cancel := f.wait.withTimeout(ctx)
	defer cancel()
	// subjects are the objects that must meet the condition. For "deleted", they are the objects that existed at the start.
	var subjects object.Set
	pending := []string{"an answer from a server"}
	meter := progress.Start(s.Err)
	var pace progress.Pace
	met := func(now object.Set) (bool, error) {
		if subjects == nil || !deleted {
			subjects = maps.Clone(now)
		}
		pending = nil
		if !deleted {
			pending = missingObjects(v, now, names)
		}
		total := len(subjects) + len(pending)
		for id, m := range subjects {
			// An object is pending if it should be deleted but still exists, or if its fields do not match yet.
			if (deleted && now[id] != nil) || !condition.Matches(m) {
				pending = append(pending, v.Name(m))
			}
		}
		if readyMachines {
			meter.Fail(failuresAmong(now)...)
		}
		done := total - len(pending)
		pace.Observe(time.Now(), len(pending))
		meter.Show(progress.Status{
			Summary: fmt.Sprintf("%d of %s: %s; waiting for %s", done, text.Count(total, v.Kind), f.condition, fold.Brief(pending, fold.Few)),
			Done:    done, Total: total, Estimate: pace.Estimate(),
		})
		return len(pending) == 0, nil
	}
	// The loop repeats only when waiting for ready machines, for as long as one of their agents does not respond.
	for {
		if err = object.Watch(bounded, c, r, f.selection, names, met); err != nil || !readyMachines {
			break
		}
		// Check separately that the agents are connected, because the watched records of machines do not show that.
		if pending, err = silentAmong(bounded, c, subjects); err != nil || len(pending) == 0 {
			break
		}
		times.Sleep(bounded, time.Second)
		if err = bounded.Err(); err != nil {
			break
		}
	}
	meter.Close()
	// The wait timed out, here or on the server, and was not interrupted by the user.
	if err != nil && ctx.Err() == nil && (bounded.Err() != nil || errs.Is(errs.FromRPC(err), errs.Timeout)) {
		slices.SortFunc(pending, fold.Compare)
		names := strings.Join(pending, ", ")
		if render.ShouldFold(len(pending), f.wait.full()) {
			names = fold.Brief(pending, fold.Few)
		}
		return errs.New(errs.Timeout, "the condition %q was not met within %s: still waiting for %s", f.condition, f.wait.timeout, names).
			WithHint("`provisionr get %s` shows the current state", r.Name)
	}
	if err != nil {
		return err
	}
	if readyPools {
		return untilReady(bounded, c, s, f.wait, goalsOf(slices.Sorted(maps.Keys(subjects)))...)
	}
	fmt.Fprintf(s.Out, "%s: %s\n", text.Count(len(subjects), v.Kind), f.condition)
	return nil
}

// conditionError converts the parse error of a field selector into an error about --for, which also accepts keywords such as "ready".
func conditionError(r object.Resource, condition string, err error) error {
	words := []string{"deleted"}
	if r.Name == "pools" || r.Name == "machines" {
		words = []string{"ready", "deleted"}
	}
	// If the condition looks like a field selector, report the parse error. Otherwise it is probably a mistyped keyword, or kubectl's
	// form "condition=Ready".
	comparesField := strings.Contains(condition, "=") && !strings.HasPrefix(condition, "condition=")
	if strings.ContainsAny(condition, ".!(,") || comparesField {
		return errs.New(errs.Invalid, "cannot wait for %q: %s", condition, strings.TrimPrefix(err.Error(), "cannot use the field selector: ")).
			WithHint("%s", errs.HintOf(err))
	}
	hint := fmt.Sprintf("--for takes %s or FIELD=VALUE, with fields as `provisionr get %s -o yaml` shows them", strings.Join(words, ", "), r.Name)
	if meant := text.Nearest(strings.TrimPrefix(condition, "condition="), words); meant != "" {
		hint = "did you mean --for " + meant + "?"
	}
	return errs.New(errs.Invalid, "cannot wait for %q: %s have no such condition", condition, r.Name).WithHint("%s", hint)
}

func failuresAmong(machines object.Set) []progress.Failure {
	var s poolSnapshot
	for _, m := range machines {
		s.machines = append(s.machines, m.(*provisionrv1.Machine))
	}
	return s.failures()
}

// silentAmong returns the names of the machines that are recorded as ready but whose agent does not respond. See
// [findings.ReadyButSilent].
func silentAmong(ctx context.Context, c *session.Client, machines object.Set) ([]string, error) {
	slots := map[string][]string{}
	for _, object := range machines {
		m := object.(*provisionrv1.Machine)
		slots[m.GetSpec().GetPool()] = append(slots[m.GetSpec().GetPool()], findings.Name(m))
	}
	var all []string
	for pool, wanted := range slots {
		proofs, err := c.Pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: pool})
		if err != nil {
			return nil, err
		}
		silent := findings.ReadyButSilent(proofs)
		all = append(all, slices.DeleteFunc(silent, func(name string) bool { return !slices.Contains(wanted, name) })...)
	}
	return all, nil
}

// missingObjects describes the awaited objects that do not exist yet. If no names are given, at least one object must exist.
func missingObjects(v render.View, objects object.Set, names []string) []string {
	if len(objects)+len(names) == 0 {
		return []string{"a matching " + v.Kind}
	}
	var missing []string
	all := slices.Collect(maps.Values(objects))
	for _, name := range names {
		if !slices.ContainsFunc(all, func(m proto.Message) bool { return v.HasName(m, name) }) {
			missing = append(missing, name+" (not found)")
		}
	}
	return missing
}
