package metrics

import (
	"time"

	"github.com/provisionr/provisionr/internal/status/delivery"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/status/triggerstate"
)

// collectWorkflows adds seven samples for each workflow, and one for each failing notification target. It adds none while the server
// has no leader, because its state may be outdated.
func (m *Metrics) collectWorkflows(out samples) {
	if m.config.Leader() == "" {
		return
	}
	snapshot, now := m.config.State(), time.Now()
	successes, active := triggerstate.LastSuccesses(snapshot.Runs()), map[[2]string]int{}
	for r := range snapshot.ActiveRuns() {
		active[[2]string{r.GetWorkflow(), r.GetState()}]++
	}
	for w := range snapshot.Workflows() {
		name := w.GetMetadata().GetName()
		out.add("workflow_failures", "Triggered runs that failed or could not start, in a row and not acknowledged.",
			float64(w.GetStatus().GetFailure().GetCount()), "workflow", name)
		out.add("workflow_suspended", "Whether the workflow's schedules are suspended.",
			oneIf(triggerstate.Suspension(w, now) != nil), "workflow", name)
		out.add("workflow_last_success_timestamp_seconds", "When a run last succeeded; 0 if none is known.",
			float64(successes[name].GetEnded().GetSeconds()), "workflow", name)
		for _, state := range []string{runstate.Running, runstate.Waiting, runstate.Paused, runstate.Undoing} {
			out.add("workflow_active_runs", "Runs that have not ended.", float64(active[[2]string{name, state}]), "workflow", name, "state", state)
		}
	}
	for _, f := range delivery.FailingTargets(snapshot.Events(0), now) {
		out.add("notification_target_failing", "Present while a target has not accepted its latest notice.", 1, "target", f.Target)
	}
}
