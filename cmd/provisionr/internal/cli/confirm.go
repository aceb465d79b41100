package cli

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Confirm asks a question at the terminal, unless yes (the --yes flag) is set. It returns an error unless the user agrees.
func Confirm(ctx context.Context, s Streams, yes bool, question string) error {
	if yes {
		return nil
	}
	if !isTerminal(s.In) {
		return errs.New(errs.Invalid, "cannot ask for confirmation: the input is not a terminal").WithHint("pass --yes")
	}
	fmt.Fprintf(s.Err, "%s [y/N] ", question)
	answer := make(chan string, 1)
	// A read of a terminal cannot be cancelled: after Ctrl-C this goroutine ends with the process.
	go func() {
		line, _ := bufio.NewReader(s.In).ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(s.Err)
		return exitInterrupted
	case a := <-answer:
		if a == "y" || a == "yes" {
			return nil
		}
		fmt.Fprintln(s.Err, "nothing was changed")
		return exitError
	}
}

// asking makes a command ask a question about its first argument, but only at a terminal: scripts run it without --yes.
func (o *options) asking(cmd *cobra.Command, question string) *cobra.Command {
	yes, run := cmd.Flags().BoolP("yes", "y", false, "skip the confirmation prompt"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := Confirm(cmd.Context(), o.streams, *yes || !isTerminal(o.streams.In), fmt.Sprintf(question, args[0])); err != nil {
			return err
		}
		return run(cmd, args)
	}
	return cmd
}

// lossesTimeout bounds the wait for a plan, which asks providers that may be down.
const lossesTimeout = 20 * time.Second

// showLosses prints a plan's losses, effects and warnings ahead of a question, and returns its changes. Without a plan, as from older servers,
// it says so and returns none: the operator can still go ahead.
func showLosses(ctx context.Context, c *client, s Streams, text planText, req *provisionrv1.PlanRequest) ([]*provisionrv1.Change, error) {
	ctx, cancel := context.WithTimeout(ctx, lossesTimeout)
	defer cancel()
	plan, err := c.Manifests.Plan(ctx, req)
	if errs.Is(err, errs.NotFound) {
		return nil, err
	}
	if err != nil {
		fmt.Fprintf(s.Err, "the servers cannot list what would be lost: %s\n", clean(err.Error()))
	}
	text.losses(s.Err, plan.GetChanges())
	for _, change := range plan.GetChanges() {
		text.list(s.Err, plain, "  effect: ", change.Effects)
		text.list(s.Err, yellow, "  warning: ", change.Warnings)
	}
	return plan.GetChanges(), nil
}

// stillPlanned refuses to go on if the cluster changed while a person read the plan, so that the request would now do something else.
func stillPlanned(ctx context.Context, c *client, req *provisionrv1.PlanRequest, approved []*provisionrv1.Change) error {
	plan, err := c.Manifests.Plan(ctx, req)
	if err != nil {
		return err
	}
	for i, now := range plan.Changes {
		sameFields := slices.EqualFunc(now.Fields, approved[i].Fields, func(a, b *provisionrv1.FieldChange) bool { return proto.Equal(a, b) })
		newLoss := slices.ContainsFunc(now.Losses, func(loss string) bool { return !slices.Contains(approved[i].Losses, loss) })
		if !sameFields || newLoss {
			return errs.New(errs.Conflict, "cannot go on: the plan for %s %s has changed since it was shown; nothing was changed", strings.ToLower(now.Kind), now.Name).
				WithHint("run the command again to see the new plan")
		}
	}
	return nil
}
