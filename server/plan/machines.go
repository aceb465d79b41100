package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/replace"
)

// maxMissing limits the machines that are listed although they do not exist yet.
const maxMissing = 100

// maxHolds limits the holds that a plan names.
const maxHolds = 10

// outcome is what a request makes of a slot, and was is what would become of it without the request.
type outcome struct {
	replace.Decision
	was     replace.Decision
	slot    string
	machine *provisionrv1.Machine
	stays   bool
}

// outcomes decides on each slot that a pool has, would have, or has left kept disks of, by number. It leaves out those that are
// [Plan.untouched].
func (r *Plan) outcomes(pool *provisionrv1.Pool) (all []outcome) {
	name := pool.GetMetadata().GetName()
	numbers := slices.AppendSeq(r.Before.NumbersWithDisks(name), state.FinalNumbers(pool))
	for slot := range r.Before.SlotsOf(name) {
		numbers = append(numbers, slot.GetIndex())
	}
	slices.Sort(numbers)
	untouched := r.untouched(pool)
	for _, n := range slices.Compact(numbers) {
		if untouched[n] {
			continue
		}
		o := outcome{slot: state.SlotNamed(name, n), stays: state.Stays(pool, n)}
		o.machine = r.Before.Machine(r.Before.Slot(o.slot).GetHolder())
		if leaving(o.machine) {
			o.machine = r.After.Machine(o.machine.GetMetadata().GetName()) // The request may call its deletion off.
		}
		o.Decision = replace.Decide(r.After, replace.Slot{Pool: pool, Index: n, Old: o.machine})
		o.was = replace.Decide(r.Before, replace.Slot{Pool: r.Before.Pool(name), Index: n, Old: o.machine})
		all = append(all, o)
	}
	return all
}

// untouched returns the numbers of the slots of which a plan has nothing to say, because the request only resizes a proven pool, and
// they stay with a ready machine and without kept disks.
func (r *Plan) untouched(pool *provisionrv1.Pool) map[uint32]bool {
	name := pool.GetMetadata().GetName()
	was := r.Before.CurrentRevision(r.Before.Pool(name))
	onlyResizes := r.Refused == nil && was.GetProven() && state.OnlyResized(r.Before.Pool(name), pool) && !reconfigured(r.Before, r.After, name)
	if !onlyResizes || len(r.Objects) > 1 || r.automaticUndo(pool) != nil || len(state.KeptDisks(pool.GetSpec().GetHardware())) > 0 {
		return nil
	}
	numbers := make(map[uint32]bool, pool.GetSpec().GetSize())
	for m := range r.Before.MachinesOf(name) {
		status, n := m.GetStatus(), m.GetSpec().GetIndex()
		if status.GetPhase() == provisionrv1.Phase_PHASE_GONE {
			continue
		}
		_, hasAnother := numbers[n]
		proven := status.GetPhase() == provisionrv1.Phase_PHASE_READY && status.GetProvenGeneration() == was.GetGeneration()
		dismissed := status.GetReplace() != "" || m.GetMetadata().GetDeleted() != nil
		numbers[n] = proven && !dismissed && !hasAnother && state.Stays(pool, n) && state.DisksOf(m) == nil
	}
	for _, n := range r.Before.NumbersWithDisks(name) {
		delete(numbers, n)
	}
	return numbers
}

func decide(s *state.Snapshot, pool *provisionrv1.Pool, m *provisionrv1.Machine) replace.Decision {
	return replace.Decide(s, replace.Slot{Pool: pool, Index: m.GetSpec().GetIndex(), Old: m})
}

// describeInterim says what comes of a machine that a slot gets before the change reaches it.
func (r *Plan) describeInterim(pool *provisionrv1.Pool, n uint32, said *bySlots, c *provisionrv1.Change) {
	o := outcome{slot: state.SlotNamed(c.Name, n), machine: replace.Interim(r.After, pool, n), stays: true}
	if o.machine == nil {
		return
	}
	say := said.of(o.slot)
	holder := r.Before.Machine(r.Before.Slot(o.slot).GetHolder())
	if holder != nil && state.SkipsCopy(pool) && !state.SkipsCopy(r.Before.Pool(c.Name)) {
		// That policy holds at once, and so for the move that brings this machine.
		is, was := replace.Of(r.After, holder, time.Time{}), replace.Of(r.Before, holder, time.Time{})
		r.describeDisks(pool, outcome{Decision: is, was: was, slot: o.slot, machine: holder, stays: true}, say, c)
	}
	o.Decision, o.was = decide(r.After, pool, o.machine), replace.Of(r.After, o.machine, time.Time{})
	if o.Differs != "" {
		say(&c.Warnings, "SLOTS may get a machine before the waves bring this change, which is then replaced because %s, and %s",
			o.Differs, o.Lost())
		r.consent(loss.Replace, o)
	}
	for _, d := range o.With(replace.Copied) {
		if data := replace.Data(r.After, o.slot); data == nil || data.GetReleased() {
			say(&c.Losses, "if the move reaches SLOTS before it has ever been ready, the next machine starts without the data on kept %s", d)
			r.lose(DiskLeftBehind, c.Name, fmt.Sprint(o.slot, d))
		}
	}
	r.describeDisks(pool, o, say, c)
}

// describeSetBack names the further losses of a slot that needs a new machine during the rollout. For example, db-1 has moved west and
// db-2 has not, when a second change is applied. If db-1 then dies, its next machine belongs in the east at first, and moves again.
func (r *Plan) describeSetBack(pool *provisionrv1.Pool, o outcome, say sayer, c *provisionrv1.Change) {
	if o.machine == nil && r.Before.DiskHome(o.slot) == nil {
		return
	}
	next := outcome{slot: o.slot, machine: replace.SetBack(r.After, pool, o.To.GetIndex()), stays: true}
	if next.machine == nil {
		return
	}
	next.Decision, next.was = decide(r.After, pool, next.machine), replace.Of(r.After, next.machine, time.Time{})
	if why := cmp.Or(next.Differs, next.was.Differs); why != "" && o.Differs == "" {
		say(&c.Warnings, "if SLOTS needs a new machine before the rollout ends, that one may be replaced again because %s, and %s", why, next.Lost())
		r.consent(loss.Replace, o)
	}
	leavesDisk := func(o outcome) bool { return o.Differs != "" && o.Block == nil && len(o.With(replace.LeftBehind)) > 0 }
	if leavesDisk(next) && !leavesDisk(o) {
		r.describeDisks(pool, next, say, c)
	}
}

// Machines returns an empty plan for each machine that a pool has or would have, by index. One that cannot be asked has an error.
func Machines(after *state.Snapshot, pool *provisionrv1.Pool) []*provisionrv1.MachinePlan {
	name := pool.GetMetadata().GetName()
	var out []*provisionrv1.MachinePlan
	have, level := map[uint32]bool{}, feature.AgentLevel(pool.GetSpec())
	for m := range after.MachinesOf(name) {
		p := &provisionrv1.MachinePlan{Machine: m.GetSpec().GetSlot(), Id: m.GetMetadata().GetName()}
		if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
			continue
		}
		have[m.GetSpec().GetIndex()] = true
		switch why := decide(after, pool, m).Differs; {
		case leaving(m):
			p.Error = "it is being deleted"
		case !state.Stays(pool, m.GetSpec().GetIndex()) || pool.GetMetadata().GetDeleted() != nil:
			p.Error = "it would be deleted"
		case why != "":
			p.Error = "it would be replaced: " + why
		case !state.Living(m):
			p.Error = "it has not been launched yet"
		case tooOld(m, level):
			p.Error = agentTooOld + ": run `" + feature.UpgradeCommand(name) + "`"
		}
		out = append(out, p)
	}
	missing := 0
	for index := range state.FinalNumbers(pool) {
		if have[index] {
			continue
		}
		missing++
		if missing <= maxMissing {
			out = append(out, &provisionrv1.MachinePlan{Machine: state.SlotNamed(name, index), Error: "it does not exist yet: it would be created"})
		}
	}
	if missing > maxMissing {
		out[len(out)-1].Error += fmt.Sprintf(", along with %d more in the pool", missing-maxMissing)
	}
	return out
}

// holdWarnings names the machines of a pool that a change has to wait for, because a person holds them.
func holdWarnings(s *state.Snapshot, pool string) (warnings []string) {
	for m := range s.MachinesOf(pool) {
		if hold := m.GetStatus().GetHold(); hold != nil && len(warnings) < maxHolds {
			warnings = append(warnings, "the change waits for a hold: "+findings.HoldLine(m.GetSpec().GetSlot(), hold))
		}
	}
	return warnings
}
