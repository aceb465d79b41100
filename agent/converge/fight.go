package converge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// A resource becomes contested when it drifts again after quickRepairs within quickSpan, or after a streak of slowRepairs. A streak
	// ends when a repair lasts for maxStreakGap. That is long enough to detect a job that runs every five minutes and whose changes
	// only the periodic full check finds.
	quickRepairs = 5
	quickSpan    = time.Minute
	slowRepairs  = 8
	maxStreakGap = 7 * time.Minute
	// contestedPause is how long a contested resource is left alone before one more repair.
	contestedPause = 30 * time.Minute
	// maxQuotedBytes limits the actual and the desired line that a failure's cause quotes.
	maxQuotedBytes = 100
)

// alwaysRepairedKinds are repaired even while they are contested: giving up would leave the machine open, cut off or without its services.
var alwaysRepairedKinds = []string{
	"firewall", "sshd", "user", "account", "sysctl", "network", "vpn", "resolver", "hosts", "filesystem", "service", "daemon",
}

func alwaysRepaired(r Resource) bool { return slices.Contains(alwaysRepairedKinds, kindOf(r.Name())) }

// crashed reports whether resource i is a service that went down by itself, as opposed to being stopped. A service that cannot determine
// this is assumed to have crashed, so it never becomes contested.
func (p *plan) crashed(ctx context.Context, i int, since time.Time) bool {
	if service := p.traits[i].Service; service != nil {
		return service.Crashed(ctx, since)
	}
	kind := kindOf(p.graph.names[i])
	return kind == "service" || kind == "daemon"
}

// isContested reports whether err says that the resource, or a resource that blocks it, is contested.
func isContested(err error) bool {
	if b, ok := errors.AsType[*blockedError](err); ok {
		err = b.why
	}
	f, ok := errors.AsType[*Failure](err)
	return ok && f.Kind == agentv1.FailureKind_FAILURE_KIND_CONTESTED
}

// repairHistory tracks the repairs of one resource under one desired state, to detect that it is contested: something else on the
// machine, such as a cron job, keeps undoing the agent's repairs. The zero value is an empty history.
type repairHistory struct {
	// repairs are the times of the repairs in the current streak, at most slowRepairs. part is the Change.Part that they repaired.
	repairs []time.Time
	part    string
	// failure is set while the resource is contested, which began at since.
	failure *Failure
	since   time.Time
	// resumed is when the resource last stopped being contested. Drift within maxStreakGap of it makes the resource contested again at
	// once.
	resumed time.Time
}

// last returns the time of the last repair, or zero.
func (f *repairHistory) last() time.Time {
	if len(f.repairs) == 0 {
		return time.Time{}
	}
	return f.repairs[len(f.repairs)-1]
}

// recordDrift records that the resource has drifted, and reports whether the repair should be skipped because it is contested.
func (f *repairHistory) recordDrift(ctx context.Context, r Resource, change Change, now time.Time) bool {
	if f.failure == nil {
		relapsed := now.Sub(f.resumed) <= maxStreakGap
		streakEnded := !relapsed && now.Sub(f.last()) > maxStreakGap
		// The drift is unrelated to the earlier repairs, so start a new history.
		if change.Part != f.part || streakEnded {
			*f = repairHistory{part: change.Part}
			return false
		}
		n := len(f.repairs)
		quick := n >= quickRepairs && now.Sub(f.repairs[n-quickRepairs]) <= quickSpan
		if !relapsed && !quick && n < slowRepairs {
			return false
		}
		f.failure, f.since = contestedFailure(ctx, r, change), now
	}
	return !alwaysRepaired(r) && now.Sub(f.since) < contestedPause
}

// recordRepair records that drift was repaired.
func (f *repairHistory) recordRepair(r Resource, now time.Time) {
	f.repairs = append(f.repairs[max(0, len(f.repairs)-slowRepairs+1):], now)
	// This was the one repair that follows contestedPause. The resource stops being contested unless it drifts again soon.
	if f.failure != nil && !alwaysRepaired(r) {
		f.failure, f.resumed = nil, now
	}
}

// recordMatch records that the resource is as desired, and returns the failure if it is still contested. A resource that is always
// repaired matches most of the time, so it stays contested until a repair has lasted twice as long as any recent one.
func (f *repairHistory) recordMatch(r Resource, now time.Time) error {
	if f.failure == nil {
		return nil
	}
	quiet := quickSpan
	for i := 1; i < len(f.repairs); i++ {
		quiet = max(quiet, 2*min(f.repairs[i].Sub(f.repairs[i-1]), maxStreakGap))
	}
	if alwaysRepaired(r) && now.Sub(f.last()) < quiet {
		return f.failure
	}
	f.failure, f.resumed = nil, now
	return nil
}

// contestedFailure returns the failure of a contested resource. It names the interfering program, if known, and the difference.
func contestedFailure(ctx context.Context, r Resource, change Change) *Failure {
	var opponent string
	if change.Opponent != nil {
		opponent = change.Opponent(ctx)
	}
	lines := strings.Split(strings.TrimSpace(clipDiff(change.Diff)), "\n")
	f := &Failure{
		Kind:     agentv1.FailureKind_FAILURE_KIND_CONTESTED,
		Cause:    fmt.Sprintf("%s keeps undoing the agent's repair: %s", cmp.Or(opponent, "something on the machine"), summarizeDiff(lines)),
		Evidence: lines[:min(len(lines), maxEvidence)],
		Next: fmt.Sprintf("the agent leaves it alone until it matches again or the pool changes, and tries one more repair after %.0f minutes",
			contestedPause.Minutes()),
		Command: "journalctl --since -10min",
	}
	if alwaysRepaired(r) {
		f.Next = "the agent keeps repairing it, about once a minute; the failure ends when a repair has held for some minutes"
	}
	return f
}

// summarizeDiff describes the first difference of a unified diff in one line.
func summarizeDiff(lines []string) string {
	first := func(sign string) string {
		for _, line := range lines {
			// Skip the diff's "--- " and "+++ " headers.
			if rest, ok := strings.CutPrefix(line, sign); ok && !strings.HasPrefix(rest, sign+sign+" ") {
				return fmt.Sprintf("%q", text.Clip(rest, maxQuotedBytes))
			}
		}
		return ""
	}
	switch found, wanted := first("-"), first("+"); {
	case found != "" && wanted != "":
		return "it writes " + found + " where the manifest wants " + wanted
	case found != "":
		return "it adds " + found + ", which the manifest does not have"
	case wanted != "":
		return "it removes " + wanted + ", which the manifest wants"
	}
	return lines[0]
}
