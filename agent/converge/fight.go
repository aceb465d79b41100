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
	// A resource is contested when it drifts again after quickRepairs within quickSpan, or after slowRepairs in a row. A row ends when
	// a repair holds for rowGap, which is long enough for a job that runs every five minutes and is found by the full check.
	quickRepairs = 5
	quickSpan    = time.Minute
	slowRepairs  = 8
	rowGap       = 7 * time.Minute
	// truce is how long a contested resource is left alone before one more repair.
	truce = 30 * time.Minute
	// maxSide bounds the bytes of each side in a failure's cause.
	maxSide = 100
)

// persistentKinds are repaired even while they are contested: giving up would leave the machine open, cut off or without its services.
var persistentKinds = []string{
	"firewall", "sshd", "user", "account", "sysctl", "network", "vpn", "resolver", "hosts", "filesystem", "service", "daemon",
}

func persistent(r Resource) bool { return slices.Contains(persistentKinds, kindOf(r.Name())) }

// crashed reports whether a service differs by its own doing. One that cannot tell is never accused of being fought over.
func crashed(ctx context.Context, r Resource, since time.Time) bool {
	if s, ok := r.(Service); ok {
		return s.Crashed(ctx, since)
	}
	kind := kindOf(r.Name())
	return kind == "service" || kind == "daemon"
}

// contested reports whether an error is a fight over the resource, or over one that blocks it.
func contested(err error) bool {
	if b, ok := errors.AsType[*blockedError](err); ok {
		err = b.why
	}
	f, ok := errors.AsType[*Failure](err)
	return ok && f.Kind == agentv1.FailureKind_FAILURE_KIND_CONTESTED
}

// fight follows the repairs of one resource under one desired state. The zero value has seen none.
type fight struct {
	// repairs are the times of the current row, at most slowRepairs, and part is what they repaired.
	repairs []time.Time
	part    string
	// failure is set while the resource is contested, which began at since.
	failure *Failure
	since   time.Time
	// resumed is when the resource last stopped being contested. A relapse soon after continues the same fight.
	resumed time.Time
}

// last returns the time of the last repair, or zero.
func (f *fight) last() time.Time {
	if len(f.repairs) == 0 {
		return time.Time{}
	}
	return f.repairs[len(f.repairs)-1]
}

// yields notes that the resource has drifted, and reports whether it is to be left as it is.
func (f *fight) yields(ctx context.Context, r Resource, diff Diff, now time.Time) bool {
	if f.failure == nil {
		relapsed := now.Sub(f.resumed) <= rowGap
		if diff.Part != f.part || !relapsed && now.Sub(f.last()) > rowGap {
			*f = fight{part: diff.Part}
			return false
		}
		n := len(f.repairs)
		quick := n >= quickRepairs && now.Sub(f.repairs[n-quickRepairs]) <= quickSpan
		if !relapsed && !quick && n < slowRepairs {
			return false
		}
		f.failure, f.since = describeFight(ctx, r, diff), now
	}
	return !persistent(r) && now.Sub(f.since) < truce
}

// repaired notes a repair of drift.
func (f *fight) repaired(r Resource, now time.Time) {
	f.repairs = append(f.repairs[max(0, len(f.repairs)-slowRepairs+1):], now)
	if f.failure != nil && !persistent(r) {
		f.failure, f.resumed = nil, now
	}
}

// matches notes that the resource is as desired, and returns the failure if it is still contested. One that the agent keeps repairing
// matches most of the time, so it must hold for twice as long as any of its recent repairs did.
func (f *fight) matches(r Resource, now time.Time) error {
	if f.failure == nil {
		return nil
	}
	quiet := quickSpan
	for i := 1; i < len(f.repairs); i++ {
		quiet = max(quiet, 2*min(f.repairs[i].Sub(f.repairs[i-1]), rowGap))
	}
	if persistent(r) && now.Sub(f.last()) < quiet {
		return f.failure
	}
	f.failure, f.resumed = nil, now
	return nil
}

// describeFight names both sides.
func describeFight(ctx context.Context, r Resource, diff Diff) *Failure {
	var opponent string
	if o, ok := r.(Opposed); ok {
		opponent = o.Opponent(ctx)
	}
	lines := strings.Split(strings.TrimSpace(bounded(diff.Text)), "\n")
	f := &Failure{
		Kind:     agentv1.FailureKind_FAILURE_KIND_CONTESTED,
		Cause:    fmt.Sprintf("%s keeps undoing the agent's repair: %s", cmp.Or(opponent, "something on the machine"), sides(lines)),
		Evidence: lines[:min(len(lines), maxEvidence)],
		Next: fmt.Sprintf("the agent leaves it alone until it matches again or the pool changes, and tries one more repair after %.0f minutes",
			truce.Minutes()),
		Command: "journalctl --since -10min",
	}
	if persistent(r) {
		f.Next = "the agent keeps repairing it, about once a minute; the failure ends when a repair has held for some minutes"
	}
	return f
}

// sides puts the first difference of a diff into one line.
func sides(lines []string) string {
	first := func(sign string) string {
		for _, line := range lines {
			if rest, ok := strings.CutPrefix(line, sign); ok && !strings.HasPrefix(rest, sign+sign+" ") {
				return fmt.Sprintf("%q", text.Clip(rest, maxSide))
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
