package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// describeFleetPolicies describes the future effects of the settings that add and remove machines automatically: ttl, machineTtl,
// spot.returnAfter, jobs and scaling. A setting that makes an existing pool delete machines, or delete them sooner, is listed as a
// loss. The others are listed in the change's outlook. before is nil for a new pool.
func describeFleetPolicies(snapshot *state.Snapshot, before, after *provisionrv1.Pool, c *provisionrv1.Change, now time.Time) {
	old, s := before.GetSpec(), after.GetSpec()
	report := func(isLoss bool, format string, args ...any) {
		if line := fmt.Sprintf(format, args...); isLoss && before != nil {
			c.Losses = append(c.Losses, line)
		} else {
			c.Outlook = append(c.Outlook, line)
		}
	}
	switch ttl, end := state.TTL(s).AsDuration(), before.GetFleet().GetExpires(); {
	case ttl == 0 && end != nil:
		report(false, "the pool no longer expires")
	// The pool does not expire, before or after the change.
	case ttl == 0:
	case proto.Equal(s.GetTtl(), state.TTL(old)):
		report(false, "the pool still expires at %s: an unchanged ttl does not extend its life", state.Moment(end.AsTime()))
	default:
		expiresSooner := end == nil || now.Add(ttl).Before(end.AsTime())
		report(expiresSooner, "the pool and its machines are deleted %s after this is applied", spec.FormatDuration(ttl))
	}
	if expiresBelowMinimum(s) {
		line := fmt.Sprintf("the ttl deletes all machines although safety.keepAtLeast is %d: to keep them, remove ttl or set safety.protect",
			s.GetSafety().GetKeepAtLeast())
		// This is a loss only for the change that introduces the conflict. Later changes get a warning.
		if expiresBelowMinimum(old) {
			c.Warnings = append(c.Warnings, line)
		} else {
			c.Losses = append(c.Losses, line)
		}
	}
	if state.Protected(after) && (s.GetTtl() != nil || s.GetMachineTtl() != nil) {
		c.Warnings = append(c.Warnings, "ttl and machineTtl have no effect while safety.protect is set")
	}
	if ttl := state.MachineTTL(s).AsDuration(); ttl > 0 {
		report(state.MachineTTL(old) == nil || ttl < old.GetMachineTtl().AsDuration(),
			"each machine is replaced %s after its launch%s", spec.FormatDuration(ttl), expiredMachinesClause(snapshot, after, now))
	}
	if wait, was := shortestSpotReturn(s), shortestSpotReturn(old); wait > 0 {
		report(was == 0 || wait < was,
			"a machine that fell back to on-demand is replaced %s after its launch, once there is spot capacity", spec.FormatDuration(wait))
	}
	if done := s.GetJobs().GetDone(); len(done) > 0 {
		report(!slices.Equal(done, old.GetJobs().GetDone()), "an idle machine is replaced as soon as jobs.done succeeds on it")
	}
	switch limit, was := s.GetJobs().GetFinishWithin().AsDuration(), old.GetJobs().GetFinishWithin().AsDuration(); {
	case limit > 0:
		shortened := old.GetJobs() != nil && (was == 0 || limit < was)
		report(shortened, "a busy machine has %s to finish its job before it is removed or replaced", spec.FormatDuration(limit))
	case s.GetJobs() != nil:
		report(false, "a busy machine finishes its job before it is removed or replaced")
	case old.GetJobs() != nil:
		report(true, "machines no longer finish their jobs before they are removed, replaced or restarted")
	}
	switch policy := s.GetScaling(); {
	case policy != nil && state.Protected(after):
		report(false, "the size can grow from %d to %d, but does not shrink while safety.protect is set", s.GetSize(), policy.GetMax())
	case policy != nil:
		canShrink := policy.GetMin() < s.GetSize()
		minimumDrops := old.GetScaling() == nil || state.Protected(before) || policy.GetMin() < old.GetScaling().GetMin()
		report(canShrink && minimumDrops,
			"the size moves between %d and %d, starting at %d; machines that are not needed for %s are deleted",
			policy.GetMin(), policy.GetMax(), s.GetSize(), spec.FormatDuration(policy.GetShrinkAfter().AsDuration()))
	case old.GetScaling() != nil:
		report(false, "the size stays at %d", s.GetSize())
	}
	for _, entry := range s.GetScaling().GetSchedule() {
		w := entry.GetDuring()
		days := cmp.Or(strings.Join(w.GetDays(), ", "), "every day")
		report(false, "the size is at least %d from %s to %s %s (%s)", entry.GetSize(), w.GetFrom(), w.GetTo(), w.GetTimezone(), days)
	}
	c.Warnings = append(c.Warnings, fleetWarnings(snapshot, s)...)
}

// expiresBelowMinimum reports whether a pool's ttl will delete the machines that safety.keepAtLeast asks to keep.
func expiresBelowMinimum(s *provisionrv1.PoolSpec) bool {
	return state.TTL(s) != nil && s.GetSafety().GetKeepAtLeast() > 0
}

// expiredMachinesClause returns a clause that names the machines which are already older than machineTtl, or "" if there are none.
func expiredMachinesClause(snapshot *state.Snapshot, pool *provisionrv1.Pool, now time.Time) string {
	var names []string
	for m := range snapshot.MachinesOf(pool.GetMetadata().GetName()) {
		if end, ok := state.EndOfLife(pool, m); ok && end.Before(now) && m.GetStatus().GetPhase() < provisionrv1.Phase_PHASE_DRAINING {
			names = append(names, m.GetSpec().GetSlot())
		}
	}
	if names == nil {
		return ""
	}
	return ", starting now with " + text.Few(names)
}

// fleetWarnings returns warnings about scaling, job and spot settings that may not work as the user expects.
func fleetWarnings(snapshot *state.Snapshot, s *provisionrv1.PoolSpec) (warnings []string) {
	demand := s.GetScaling().GetDemand()
	if demand != nil && s.GetJobs() == nil {
		warnings = append(warnings, "scaling may delete machines that are working: set jobs.busy to protect them")
	}
	if name := demand.GetSecret(); name != "" && snapshot.Secret(name) == nil {
		warnings = append(warnings, fmt.Sprintf("secret %s does not exist yet: the demand is unknown until you run `provisionr secret set %[1]s`", name))
	}
	if len(s.GetJobs().GetDone()) > 0 && slices.ContainsFunc(s.GetHardware().GetDisks(), (*provisionrv1.Disk).GetKeep) {
		warnings = append(warnings, "kept disks are not cleaned between jobs")
	}
	hasKeptDisksOrAddresses := len(state.KeptDisks(s.GetHardware()))+len(s.GetPlacement().GetPublicAddresses()) > 0
	if hasKeptDisksOrAddresses && shortestSpotReturn(s) > 0 {
		warnings = append(warnings, "spot.returnAfter leaves machines with kept disks or a reserved address on demand: "+
			"`provisionr machine replace NAME` tries spot again")
	}
	return warnings
}

// shortestSpotReturn returns the shortest spot.returnAfter at a pool's providers, or 0 if it has none.
func shortestSpotReturn(s *provisionrv1.PoolSpec) (soonest time.Duration) {
	for _, name := range spec.Providers(s) {
		if wait := spec.At(s, name).GetSpot().GetReturnAfter().AsDuration(); wait > 0 && (soonest == 0 || wait < soonest) {
			soonest = wait
		}
	}
	return soonest
}
