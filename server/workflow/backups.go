package workflow

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// backupSlack is added to the agent's own time limit. It covers the slot's delay and the script after.
const backupSlack = 2 * time.Hour

// tendBackups gives each pool with backups its workflows, and deletes what is no longer needed. It returns when to try again.
func (t *term) tendBackups(ctx context.Context) (wake time.Time) {
	select {
	case <-t.tended:
	default:
		if t.tended != nil {
			return wake
		}
	}
	t.tended = t.Store.Watch(state.TablePools, state.TableWorkflows, state.TableRuns)
	var err error
	for _, c := range backupChores(t.Store.Read()) {
		err = errors.Join(err, t.Commit(ctx, c))
	}
	if err == nil || ctx.Err() != nil {
		return wake
	}
	t.Logger.Warn("cannot update the workflows of backups", "error", err)
	later := make(chan struct{})
	time.AfterFunc(10*retryInterval, func() { close(later) })
	t.tended = later
	return time.Now().Add(11 * retryInterval)
}

func backupChores(s *state.Snapshot) (commands []*raftlogv1.Command) {
	remove := func(kind string, m *provisionrv1.Metadata) {
		commands = append(commands, &raftlogv1.Command{Kind: &raftlogv1.Command_DeleteObject{
			DeleteObject: &raftlogv1.DeleteObject{Kind: kind, Name: m.GetName()},
		}})
	}
	wanted := map[string]bool{}
	for p := range s.Pools() {
		if drillIsOver(s, p) {
			remove("pools", p.GetMetadata())
		}
		if !spec.BackedUp(p.GetSpec()) || p.GetMetadata().GetDeleted() != nil {
			continue
		}
		apply := &raftlogv1.ApplyObjects{}
		for _, o := range backupWorkflows(s, p) {
			wanted[spec.Name(o)] = true
			if w := s.Workflow(spec.Name(o)); w == nil || derived(w) && !proto.Equal(w.GetSpec(), o.GetWorkflow().GetSpec()) {
				apply.Objects = append(apply.Objects, o)
			}
		}
		if apply.Objects != nil {
			commands = append(commands, &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: apply}})
		}
	}
	for w := range s.Workflows() {
		if derived(w) && !wanted[w.GetMetadata().GetName()] {
			remove("workflows", w.GetMetadata())
		}
	}
	return commands
}

// derived reports whether a workflow follows from a pool's backups.
func derived(w *provisionrv1.Workflow) bool { return plan.BackupOwner(w) != "" }

// backupFlows writes the workflows of one pool.
type backupFlows struct {
	*provisionrv1.Backups
	pool *provisionrv1.Pool
	name string
}

func backupWorkflows(s *state.Snapshot, p *provisionrv1.Pool) []*provisionrv1.Object {
	f := backupFlows{spec.Backups(p.GetSpec()), p, p.GetMetadata().GetName()}
	return []*provisionrv1.Object{f.object("save", f.save(s)), f.object("restore", f.restore()), f.object("drill", f.drill())}
}

func (f backupFlows) object(verb string, definition *provisionrv1.WorkflowSpec) *provisionrv1.Object {
	o := state.ObjectOf(&provisionrv1.Workflow{ApiVersion: f.pool.GetApiVersion(), Kind: "Workflow", Spec: definition, Metadata: &provisionrv1.Metadata{
		Name: spec.BackupWorkflow(f.name, verb), Annotations: map[string]string{spec.BackupsAnnotation: f.name},
	}})
	spec.Default(o)
	return o
}

func (f backupFlows) run(args ...string) []*provisionrv1.MachineStep {
	return []*provisionrv1.MachineStep{{Run: spec.BackupCommand(args...), Timeout: durationpb.New(f.Timeout.AsDuration() + backupSlack)}}
}

func (f backupFlows) triggers(schedule string) []*provisionrv1.WorkflowTrigger {
	if p := f.pool.GetSpec(); schedule != "" && p.GetSize() > 0 && p.GetMode() != "audit" {
		return []*provisionrv1.WorkflowTrigger{{Schedule: schedule, Timezone: p.GetTimezone()}}
	}
	return nil
}

func (f backupFlows) save(s *state.Snapshot) *provisionrv1.WorkflowSpec {
	work := &provisionrv1.MachineWork{Pool: f.name, Steps: f.run("run")}
	if f.OncePer == "pool" {
		for first := range poolview.BackedUp(s, f.pool) {
			work.Pool, work.Names = "", []string{first.GetMetadata().GetName()}
		}
	}
	w := &provisionrv1.WorkflowSpec{Description: "Back up pool " + f.name, Steps: []*provisionrv1.WorkflowStep{{Name: "save", Machines: work}}}
	if len(f.Stop) > 0 {
		// One failure must not cost the other slots their backups. The second step needs no turn, and reports it.
		prune := &provisionrv1.MachineWork{Pool: work.Pool, Names: work.Names, Steps: f.run("prune")}
		work.Steps, work.Waves, work.MaxFailed = f.run("save"), []string{"100%"}, maxMachines
		w.Steps, w.Triggers = append(w.Steps, &provisionrv1.WorkflowStep{Name: "finish", Machines: prune}), f.triggers(f.Schedule)
	}
	return w
}

const chosenSnapshot = "{{ .Params.snapshot }}"

func (f backupFlows) restore() *provisionrv1.WorkflowSpec {
	machine := []string{"{{ .Params.machine }}"}
	return &provisionrv1.WorkflowSpec{
		Description: "Replace the data of a machine of pool " + f.name + " with a snapshot",
		Parameters: []*provisionrv1.WorkflowParameter{
			{Name: "machine", Type: "machine"}, {Name: "snapshot", Description: "An ID from provisionr backup list, or latest"},
		},
		Steps: []*provisionrv1.WorkflowStep{
			{Name: "fetch", Machines: &provisionrv1.MachineWork{Names: machine, Steps: f.run("fetch", chosenSnapshot, f.name), Undo: f.run("discard")}},
			{Name: "restore", Machines: f.replaceData(machine)},
		},
	}
}

func (f backupFlows) drill() *provisionrv1.WorkflowSpec {
	// Its wave holds the machine, so that the agent leaves the services and the firewall to the drill.
	work := &provisionrv1.MachineWork{Names: []string{`{{ output "launch.machine" }}`}, Waves: []string{"1"}, Steps: f.run("drill", chosenSnapshot)}
	return &provisionrv1.WorkflowSpec{
		Description: "Restore a backup of pool " + f.name + " onto a temporary machine, and check it", Triggers: f.triggers(f.Drill.GetSchedule()),
		Parameters: []*provisionrv1.WorkflowParameter{
			{Name: "of", Description: "A slot, or the pool for its slots in turn", Default: new(f.name)},
			{Name: "snapshot", Description: "An ID from provisionr backup list", Default: new("latest")},
		},
		Steps: []*provisionrv1.WorkflowStep{{Name: "launch", Drill: "{{ .Params.of }}", Timeout: f.Timeout}, {Name: "restore", Machines: work}},
	}
}
