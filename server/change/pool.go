package change

import (
	"cmp"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Pool is what a plan depends on.
type Pool struct {
	Name string
	// Generation is the newest generation. Settled is the newest one that has been released to all machines.
	Generation, Settled uint64
	// Since is when Generation was committed or last retried. Failures are timed from no earlier than this.
	Since time.Time
	// Size is the target number of machines, and Members the current step towards it.
	Size, Members uint32
	// Leaving is how many machines exist beyond Members.
	Leaving int
	// MaxUnavailable is the budget. Taken is the part that the caller has already spent.
	MaxUnavailable, Taken int
	Policy                *provisionrv1.RolloutPolicy
	// Halted is why the rollout has stopped, and Paused why no turns are granted. Both are normally empty.
	Halted, Paused string
	// Failed is the slot whose machine halted it.
	Failed string
	// Approved is set if a user resumed the generation after its first wave, and Done once it is proven on all machines.
	Approved, Done bool
	// Undo is set if there is an earlier generation that was proven.
	Undo bool
	// Slots are those up to Members, by index.
	Slots []Slot
	// Leaver names a scaled-away machine that has not drained yet, if any. The other members are reconfigured after it has.
	Leaver string
	// Asks is set if the pool has checks or a rollout.last command. Health holds their results.
	Asks   bool
	Health Health
}

// Of returns the part of a Pool that comes from its record. The caller adds the machines and check results.
func Of(s *state.Snapshot, p *provisionrv1.Pool) Pool {
	name, generation, r, spec := p.GetMetadata().GetName(), p.GetMetadata().GetGeneration(), p.GetRollout(), p.GetSpec()
	return Pool{
		Name: name, Generation: generation, Settled: state.Wanted(p, nil), Since: r.GetSince().AsTime(), Size: spec.GetSize(), Members: state.Members(p),
		MaxUnavailable: state.MaxUnavailable(p), Policy: spec.GetRollout(), Halted: r.GetHalted(), Failed: r.GetFailed(),
		Paused: cmp.Or(s.Cluster().GetPaused(), r.GetPaused()), Approved: r.GetApproved() == generation,
		Done: s.Revision(name, generation).GetProven(), Undo: s.LastProven(name, generation) != nil,
		Asks: len(spec.GetChecks())+len(spec.GetRollout().GetLast()) > 0,
	}
}

// Slot is one place of a pool, with or without a machine.
type Slot struct {
	// Machine is its id, or empty.
	Machine, Name string
	Index         uint32
	// Served is set if the slot has had a ready machine, so that clients may depend on it.
	Served bool
	// Ready is set if the machine is in service, and UpToDate if it is also proven, with nothing pending.
	Ready, UpToDate bool
	// Wanted is the machine's target generation. Proven is the newest one that it has proven, at ProvenAt.
	Wanted, Proven uint64
	ProvenAt       time.Time
	// Reported is the time of the agent's latest report.
	Reported time.Time
	// Failing describes the machine's failure, which began at Since.
	Failing string
	Since   time.Time
	// Silent is set if the agent is not connected.
	Silent bool
	// Behind is when the machine fell behind its target generation, or zero.
	Behind time.Time
	Turn   *provisionrv1.Turn
	// Away is set if the machine is about to be rebooted or removed, or may still be using a turn that has ended.
	Away bool
	Want Want
	// Busy is set if the machine may be running a job. It gets a turn only to be replaced, because draining waits for the job.
	Busy bool
	// IgnoresTurns is set if the agent predates turns and applies disruptive changes as soon as it gets them.
	IgnoresTurns bool
}

// Want is something that interrupts a machine's service.
type Want struct {
	Kind   Kind
	Reason string
}

// Kind of an interruption.
type Kind string

// The kinds of interruptions.
const (
	Nothing Kind = ""
	// InPlace is a change that the agent makes, such as restarting a service.
	InPlace Kind = "in place"
	Reboot  Kind = "reboot"
	Replace Kind = "replace"
)

// Health is the result of a pool's checks.
type Health struct {
	// At is when the checks started, or zero if they never ran.
	At time.Time
	// Took is how long the slowest answer took.
	Took time.Duration
	// Why describes the first failure. It is empty if the pool is healthy.
	Why string
	// Last are the machines to interrupt after all others.
	Last map[string]bool
}

// Op is what a step does.
type Op string

// The operations. Each says which fields of Step it uses.
const (
	// Release gives the newest generation to Machines, or to the whole pool if Machines is empty.
	Release Op = "release"
	// Begin lets Machine be interrupted: Kind, Reason, Deadline.
	Begin Op = "begin"
	// End ends the turn of Machine.
	End Op = "end"
	// Halt stops the rollout: Reason, Slot. Resume continues it.
	Halt   Op = "halt"
	Resume Op = "resume"
	// Undo gives all machines the last generation that was proven: Reason.
	Undo Op = "undo"
	// Resize sets the number of members: Members.
	Resize Op = "resize"
	// Done records that the newest generation is proven on all machines.
	Done Op = "done"
	// Ask runs the checks again.
	Ask Op = "ask"
)

// Step is one thing to do. Repeating it is harmless.
type Step struct {
	Op       Op
	Machines []string
	Machine  string
	Kind     Kind
	Reason   string
	Deadline time.Time
	Slot     string
	Members  uint32
}

// Plan is what to do next.
type Plan struct {
	Steps []Step
	// Waits describes what the change is waiting for, if anything.
	Waits string
	// Held is set if the change waits for something that may need an operator, such as a failing machine.
	Held string
	// Wake is when the plan changes by the passing of time alone; zero means never.
	Wake time.Time
}
