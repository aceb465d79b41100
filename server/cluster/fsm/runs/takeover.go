package runs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// takeOver makes the caller the starter of a workflow run, that is, the identity with whose permissions the run acts. It is used when
// the original starter has lost the permission for the run. Active child runs whose starter has lost it are taken over too. They are
// resumed if resume is set, unless they are blocked or were paused by a restore. The run must come from [Applier.editRun].
func (a *Applier) takeOver(r *provisionrv1.WorkflowRun, resume bool) {
	name, previous := r.GetMetadata().GetName(), r.GetStarter()
	r.Reason = strings.TrimSuffix(r.GetReason(), state.TakeOverNote(r))
	r.Starter, r.TakenOver = state.ShallowCopy(a.Caller), a.Now
	// The run keeps its restricted scope, even if the new starter has wider permissions.
	if scope := cmp.Or(previous.GetScope(), a.Caller.GetScope()); scope != nil {
		r.Starter.Role, r.Starter.Scope = provisionrv1.Role_ROLE_UNSPECIFIED, scope
	}
	a.renewDeadlines(r)
	a.recordRunEvent(event.WorkflowTakenOver.New(name,
		fmt.Sprintf("run %s was taken over from %s by %s", name, previous.GetName(), a.Caller.GetName())))

	for _, present := range slices.Collect(a.ActiveRuns()) {
		if present.GetParent() != name || !a.StarterLostRight(present) {
			continue
		}
		child, err := a.editRun(present.GetMetadata().GetName())
		if err != nil {
			continue
		}
		a.takeOver(child, resume)
		if resume && !state.Blocked(child) && child.GetRestoredState() == "" {
			to := runstate.Running
			if child.GetOutcome() != "" {
				to = runstate.Undoing
			}
			a.setRunState(child, to, child.GetReason())
		}
		a.Put(child)
	}
}
