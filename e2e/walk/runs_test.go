package walk

import (
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// run tracks an exec or a workflow run. It executes `mark N`, for which the fake agents record their slot, so that the test can compare
// where it really ran with what the API reports.
type run struct {
	name, mark string
	// serving are the pool's machines that served when it began.
	serving []*machine
}

func (w *walk) newRun(pool string) *run {
	w.stamp++
	serving := slices.DeleteFunc(w.machinesOf(pool), func(m *machine) bool { return !m.serves() || !w.isMember(m) })
	return &run{mark: strconv.Itoa(w.stamp), serving: serving}
}

// isMember reports whether a machine's slot has not been scaled away.
func (w *walk) isMember(m *machine) bool {
	return state.Stays(w.Read().Pool(m.launch.Pool), m.own.Index)
}

// checkReach checks that a run executed at most once in each slot, that it executed in all slots reported as done, and that every
// serving slot that it skipped is named in rest, the remainder of the response.
func (w *walk) checkReach(r *run, done []string, rest string) {
	w.mu.Lock()
	reached := slices.Sorted(slices.Values(w.marks[r.mark]))
	w.mu.Unlock()
	w.count("seen", "commands and runs checked")
	if len(slices.Compact(slices.Clone(reached))) != len(reached) {
		w.fail("a command runs twice in a slot", "%s reached %v", r.name, reached)
	}
	if slices.ContainsFunc(done, func(slot string) bool { return !slices.Contains(reached, slot) }) {
		w.fail("a command is said to have run", "%s names %v, and reached %v", r.name, done, reached)
	}
	for _, m := range r.serving {
		if w.isMember(m) && !slices.Contains(reached, m.slot) && !strings.Contains(rest, m.slot) {
			w.fail("a slot is left out unnamed", "%s reached %v and not %s: %s", r.name, reached, m.slot, rest)
		}
	}
}

func (w *walk) exec(pool string) error {
	r := w.newRun(pool)
	stream := must(w.Exec(w.ctx, &provisionrv1.ExecRequest{Selector: "pool/" + pool, Command: []string{"mark", r.mark}}))
	var done, rest []string
	for {
		answer, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			rest = append(rest, must(stream.Header()).Get("provisionr-left-out")...)
			w.checkReach(r, done, strings.Join(rest, "; "))
			return nil
		} else if err != nil {
			return err
		}
		if _, exited := answer.Event.(*provisionrv1.ExecResponse_Exit); exited {
			done = append(done, answer.Machine)
		} else {
			rest = append(rest, answer.String())
		}
	}
}

func (w *walk) addWorkflow(name string) error {
	return errorOf(w.ManifestServiceClient.Apply(w.ctx, &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{manifest(name)}}))
}

func (w *walk) runWorkflow(name, pool string) error {
	must(name, w.addWorkflow(name))
	r := w.newRun(pool)
	started, err := w.RunWorkflow(w.ctx, &provisionrv1.RunWorkflowRequest{
		Name: name, Parameters: map[string]string{"pool": pool, "mark": r.mark},
	})
	if err != nil {
		return err
	}
	r.name, w.runs = started.Run.Metadata.Name, append(w.runs, r)
	w.pools[pool].deletionsAnnounced = w.pools[pool].deletionsAnnounced || name == "replace"
	return nil
}

// lastRun returns the name of the run that the operator started last.
func (w *walk) lastRun() string {
	if len(w.runs) == 0 {
		return "none"
	}
	return w.runs[len(w.runs)-1].name
}

// checkRuns calls checkReach for each workflow run that has ended, and stops tracking the run.
func (w *walk) checkRuns() {
	w.runs = slices.DeleteFunc(w.runs, func(r *run) bool {
		record := w.Read().Run(r.name)
		if !runstate.Final(record.State) {
			return false
		}
		var done, rest []string
		for _, step := range record.Steps {
			rest = append(rest, step.Warnings...)
			for _, m := range step.Machines {
				if m.State == runstate.Succeeded {
					done = append(done, m.Name)
				} else {
					rest = append(rest, m.Name+" "+m.State)
				}
			}
		}
		if record.State != runstate.Succeeded {
			r.serving = nil // A run that did not succeed may have skipped machines.
		}
		w.checkReach(r, done, strings.Join(rest, "; "))
		return true
	})
}
