package scaling

import (
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
)

// Input contains the facts from which [Decide] computes the size of an autoscaled pool, such as a pool of CI runners.
type Input struct {
	Policy *provisionrv1.Scaling
	// Size is the pool's current size. Busy counts its machines that run a job, and Unknown those that might.
	Size, Busy, Unknown uint32
	// Demand is the amount of work, such as a queue's length, that the policy's URL or command reported. It is invalid if DemandErr is
	// set.
	Demand    float64
	DemandErr error
	// Paused is set while the pool's rollout is paused.
	Paused bool
	// Protected is set while the pool has safety.protect.
	Protected bool
	// Silent names a silent machine that may have the only copy of the pool's data, or is "". A shrink would choose it first.
	Silent string
	// Ceiling is the maximum size that the access grants on the pool allow (maxMachines), or nil.
	Ceiling *uint32
}

// History holds the sizes that a pool needed recently, largest and oldest first. It has at most one entry per size.
type History []sample

type sample struct {
	size uint32
	at   time.Time
}

// Decision is the result of [Decide].
type Decision struct {
	Size   uint32
	Status *provisionrv1.ScalingStatus
	// History is for the next call.
	History History
}

// Decide returns the size that a pool should have now: the largest that it needed during the last shrinkAfter. For example, with
// shrinkAfter 3m, a pool that needs 8 machines at 12:01 and 5 from 12:02 keeps 8 until 12:04. Decide does not modify history.
func Decide(in Input, history History, now time.Time) Decision {
	status, delay := in.need(now), in.Policy.GetShrinkAfter().AsDuration()
	history = slices.Clone(history)
	if len(history) == 0 || history[0].size != in.Size {
		// The leader is new, or someone else resized the pool.
		history = History{{in.Size, now}}
	}
	// Drop the samples that cannot be the maximum again: those no larger than the current need, and the expired ones.
	history = slices.DeleteFunc(history, func(s sample) bool { return s.size <= status.Needed || now.Sub(s.at) >= delay })
	history = append(history, sample{status.Needed, now})
	if len(history) > 1 {
		status.Shrinks = timestamppb.New(history[0].at.Add(delay))
	}
	return Decision{Size: history[0].size, Status: status, History: history}
}

// need returns the size that the pool needs at this moment, and why.
func (in Input) need(now time.Time) *provisionrv1.ScalingStatus {
	status := &provisionrv1.ScalingStatus{}
	atLeast := func(size uint32, reason string) {
		if size > status.Needed {
			status.Needed, status.Reason = size, reason
		}
	}
	status.Needed, status.Reason = in.load()
	atLeast(in.Policy.GetMin(), "that is scaling.min")
	for _, entry := range in.Policy.GetSchedule() {
		w := entry.GetDuring()
		if open, _ := rollout.Within([]*provisionrv1.Window{w}, now); open {
			atLeast(entry.GetSize(), fmt.Sprintf("scheduled from %s to %s %s", w.GetFrom(), w.GetTo(), w.GetTimezone()))
		}
	}
	// Unknown machines are kept but add no load, or a broken jobs.busy would grow the pool to its maximum.
	atLeast(in.Busy+in.Unknown, "that many may be running jobs")
	if in.DemandErr != nil {
		status.Error = in.DemandErr.Error()
		atLeast(in.Size, "the demand is unknown")
	}
	if in.Paused {
		atLeast(in.Size, "it does not shrink while its rollout is paused")
	}
	if in.Protected {
		atLeast(in.Size, "it does not shrink while safety.protect is set")
	}
	if in.Silent != "" {
		atLeast(in.Size, "it does not shrink while "+in.Silent+" is silent and may have the only copy of its data")
	}
	if status.Needed > in.Policy.GetMax() {
		status.Needed = in.Policy.GetMax()
		status.Reason += ", limited by scaling.max"
	}
	// A grant's limit stops growth, but does not shrink a pool that is already larger.
	if in.Ceiling != nil && status.Needed > max(*in.Ceiling, in.Size) {
		status.Needed = max(*in.Ceiling, in.Size)
		status.Reason += ", limited by maxMachines in a grant"
	}
	return status
}

// load returns how many machines the running and waiting jobs need, spare machines included.
func (in Input) load() (size uint32, reason string) {
	source, spare := in.Policy.GetDemand(), in.Policy.GetSpare()
	reason = fmt.Sprintf("%d busy, %d spare", in.Busy, spare)
	if source == nil || in.DemandErr != nil {
		return in.Busy + spare, reason
	}
	size = uint32(min(math.Ceil(in.Demand/float64(max(1, source.GetPerMachine()))), math.MaxInt32))
	if !source.GetIncludesRunning() {
		size += in.Busy
	}
	return max(size, in.Busy) + spare, fmt.Sprintf("demand %.10g, %s", in.Demand, reason)
}
