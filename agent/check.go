package agent

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/desired/cache"
	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/desired/secrets"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

// Check compares the machine once with its cached desired state, changes nothing, and prints the differences and its CPU time.
// It reports whether the machine matches. It is safe to call while an agent is running.
func Check(ctx context.Context, h *host.Host, out io.Writer) (bool, error) {
	before := cpuTime()
	state, err := readCachedState(h)
	if err != nil {
		return false, err
	}
	run, err := converge.Check(ctx, Resources(state, h))
	if err != nil {
		return false, err
	}
	after := cpuTime()
	differ, failed := 0, 0
	for _, o := range run.Outcomes {
		switch {
		case o.Err != nil:
			failed++
			fmt.Fprintf(out, "%s: %v\n", o.Resource, o.Err)
		case o.Diff != "":
			differ++
			fmt.Fprintf(out, "%s:\n%s\n", o.Resource, o.Diff)
			if len(o.Interruptions) > 0 {
				fmt.Fprintf(out, "would interrupt: %s\n", o.Interruptions)
			}
		}
	}
	if state.Pool.GetAudit() {
		for _, loss := range enforcementLosses(ctx, state, h) {
			fmt.Fprintf(out, "if enforced: %s\n", loss)
		}
	}
	_, err = fmt.Fprintf(out, "generation %d: %d resources checked in %s with %s of CPU: %d differ, %d failed\n", state.PoolGeneration,
		len(run.Outcomes), run.Ended.Sub(run.Started).Round(10*time.Microsecond), (after - before).Round(10*time.Microsecond), differ, failed)
	return differ+failed == 0, err
}

// readCachedState reads the desired state that the agent last received.
func readCachedState(h *host.Host) (*desired.State, error) {
	state, err := cache.Read(filepath.Join(h.Root, CacheDir), Validate)
	if err != nil {
		return nil, err
	}
	if state == nil {
		return nil, errs.New(errs.NotFound, "cannot check: this machine has no desired state yet").
			WithHint("see %s/provisionr-agent status, and journalctl -u provisionr-agent", programs.Dir)
	}
	state.Secrets, state.Programs = secrets.New(h, nil).For(state), programs.New(h, nil).For(state)
	return withOwnAuditMode(state, h), nil
}

// BenchmarkCheck prints the mean CPU time of a check, measured over times checks in each of two modes. First it creates new resources
// for every check, so that all content is compared. Then it reuses the resources and their cached results, as a running agent does
// except in its occasional slow checks.
func BenchmarkCheck(ctx context.Context, h *host.Host, times int, out io.Writer) error {
	state, err := readCachedState(h)
	if err != nil {
		return err
	}
	warm := Resources(state, h)
	measure := func(what string, resources func() []converge.Resource) error {
		if _, err := converge.Check(ctx, resources()); err != nil { // warm-up
			return err
		}
		before := cpuTime()
		for range times {
			if _, err := converge.Check(ctx, resources()); err != nil {
				return err
			}
		}
		after := cpuTime()
		mean := (after - before) / time.Duration(max(times, 1))
		_, err = fmt.Fprintf(out, "%d checks %s: %.3f ms of CPU each\n", times, what, mean.Seconds()*1e3)
		return err
	}
	if err := measure("by content", func() []converge.Resource { return Resources(state, h) }); err != nil {
		return err
	}
	return measure("of what changed", func() []converge.Resource { return warm })
}

// cpuTime returns the user and system time of this process and its finished children (getrusage(2)).
func cpuTime() time.Duration {
	var sum time.Duration
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		_ = syscall.Getrusage(who, &u) // It fails only for invalid arguments.
		sum += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return sum
}
