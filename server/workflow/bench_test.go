package workflow

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// fillHistory adds runs that have ended just now.
func fillHistory(t testing.TB, store *state.Store, runs, steps int) {
	tx := store.Begin()
	for i := range runs {
		tx.Put(&provisionrv1.WorkflowRun{
			Metadata: &provisionrv1.Metadata{Name: fmt.Sprintf("old-%d", i)}, Workflow: "old",
			State: runstate.Succeeded, Started: timestamppb.Now(), Ended: timestamppb.Now(),
			Steps: slices.Repeat([]*provisionrv1.StepRun{{Name: "step", State: runstate.Succeeded, Output: "done"}}, steps),
		})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
}

// BenchmarkStart checks that a long history does not slow down the start of a run. It alternates between a cluster without earlier runs
// and one with 1,000 runs of 100 steps, and prints the ratio of the median times, followed by "short" if that misses the goal.
func BenchmarkStart(b *testing.B) {
	var envs [2]*testEnv
	for i := range envs {
		envs[i] = &testEnv{World: reconciletest.New(b, reconciletest.Config{})}
		if err := envs[i].apply(nil, manifest("flow", `steps: [{name: a, tell: hello}]`)); err != nil {
			b.Fatal(err)
		}
	}
	fillHistory(b, envs[1].Store(), 1000, 100)
	var times [2][]time.Duration
	for n := 1; b.Loop(); n++ {
		for i, w := range envs {
			began := time.Now()
			err := w.startWorkflow("flow", nil)
			times[i] = append(times[i], time.Since(began))
			tx := w.Store().Begin()
			tx.Delete(w.Read().Run(fmt.Sprint("flow-", n))) // The history must keep its size.
			if err := errors.Join(err, tx.Commit()); err != nil {
				b.Fatal(err)
			}
			w.Store().Publish()
		}
	}
	median := func(d []time.Duration) float64 { return float64(slices.Sorted(slices.Values(d))[len(d)/2]) }
	const goal = 1.1
	ratio, verdict := median(times[1])/median(times[0]), "ok"
	if ratio > goal {
		verdict = "short"
	}
	b.ReportMetric(median(times[1]), "ns/op")
	fmt.Printf("RESULT workflow_start_ratio %.2f x goal %.1f %s\n", ratio, goal, verdict)
}

// A command that prints 1 MiB must add at most 2 KiB to the Raft log.
func TestCostOfOutput(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(w.stepThatPrints(strings.Repeat("x", 1<<20), ""))
		w.waitForRun(runstate.Succeeded, "")
		const goal = 2048
		w.locked(func() {
			verdict := "ok"
			if w.committed > goal {
				verdict = "short"
				t.Fail()
			}
			fmt.Printf("RESULT workflow_raft_bytes_per_mib %d B goal %d %s\n", w.committed, goal, verdict)
		})
	})
}
