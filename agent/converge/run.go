package converge

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// checkTimeout and applyTimeout bound one call of a resource. Apply is long: a cold package transaction may be slow.
	checkTimeout = 2 * time.Minute
	applyTimeout = 30 * time.Minute
	maxDiff      = 4 << 10
)

// Outcome is what is known of one resource.
type Outcome struct {
	Resource string
	// Diff is what the first check found; empty where all was as desired.
	Diff string
	// Changed says that the difference was applied and the second check found nothing.
	Changed bool
	// Drift says that the resource had been right before under the same desired state.
	Drift bool
	// Interrupts says what the change would interrupt, where that was asked for: by Check, and while the machine waits for its turn.
	Interrupts string
	// Err says why the resource is not as desired, or not known to be.
	Err error
}

// Run is a finished run.
type Run struct {
	Started, Ended time.Time
	// Outcomes of all resources in order. Those that the run did not look at have the outcome of an earlier run, without its
	// Changed and Drift.
	Outcomes []Outcome
	// Checked is how many resources the run looked at.
	Checked int
}

// Err returns the first error of the run.
func (r *Run) Err() error {
	for _, o := range r.Outcomes {
		if o.Err != nil {
			return fmt.Errorf("%s: %w", o.Resource, o.Err)
		}
	}
	return nil
}

// Changed reports how many resources the run changed.
func (r *Run) Changed() int {
	n := 0
	for _, o := range r.Outcomes {
		if o.Changed {
			n++
		}
	}
	return n
}

var (
	// ErrAudit is the error of a resource that differs in a plan that only audits.
	ErrAudit = errors.New("differs; not changed in audit mode")
)

// blockedError is that of a resource that was not tried because one before it failed. It tells why that did.
type blockedError struct {
	by  string
	why error
}

func (e *blockedError) Error() string {
	why, _, _ := strings.Cut(e.why.Error(), "\n")
	return fmt.Sprintf("waits for %s, which failed: %s", e.by, why)
}

// blocked returns the error of what comes after a resource that failed, or that was held back by another one itself.
func blocked(by *Outcome) error {
	if first, ok := errors.AsType[*blockedError](by.Err); ok {
		return first
	}
	return &blockedError{by.Resource, by.Err}
}

// worker goes through resources. The zero value only checks.
type worker struct {
	apply bool
	audit bool
	// wait holds back what would interrupt something.
	wait bool
	now  func(resource string)
	// confirm applies what is guarded.
	confirm Confirmer
	// prefetch asks for the units that checks look at. Nil has each ask for itself.
	prefetch Prefetch
	// began is told when the last check of a resource begins: what happened before that, the check has seen.
	began func(i int)
}

// pass is one run over a part of a plan.
type pass struct {
	*plan
	run *Run
	// picked are looked at; nil means all.
	picked []bool
	// moved are resources that changed, or got right, in this pass.
	moved []bool
	// looked are those that the pass has an outcome for.
	looked []bool
	// failed and waits are those that are not as desired.
	failed, waits []bool
}

// run goes through the picked resources, and those that come after one that changed, in order.
func (w *worker) run(ctx context.Context, p *plan, picked []bool) (*Run, []bool) {
	n := len(p.resources)
	run := &Run{Started: time.Now(), Outcomes: make([]Outcome, 0, n)}
	s := &pass{plan: p, run: run, picked: picked, moved: make([]bool, n), looked: make([]bool, n), failed: make([]bool, n), waits: make([]bool, n)}
	s.reconsider()
	if w.prefetch != nil {
		w.prefetch(s.units()...)
		defer w.prefetch()
	}
	for i := range p.resources {
		if ctx.Err() != nil {
			break
		}
		o := p.last[i]
		if s.due(i) {
			o = w.look(ctx, s, i)
			s.looked[i] = true
			run.Checked++
		} else {
			o.Changed, o.Drift = false, false
			if o.Err == nil {
				o.Diff = ""
			}
		}
		s.waits[i] = o.Waits()
		s.failed[i] = o.Err != nil && !s.waits[i]
		run.Outcomes = append(run.Outcomes, o)
	}
	run.Ended = time.Now()
	return run, s.looked
}

// look settles one resource, unless it is held back by one before it.
func (w *worker) look(ctx context.Context, s *pass, i int) Outcome {
	r, last, o := s.resources[i], &s.last[i], Outcome{Resource: s.graph.names[i]}
	held := func(why error) {
		// Its check may fail for the want of what is before it.
		if diff, err := w.check(ctx, i, r); err != nil || !diff.Empty() {
			o.Diff, o.Err = bounded(diff.Text), why
		}
	}
	if cause := firstOf(s.graph.needs[i], s.failed); cause >= 0 && w.apply {
		held(blocked(&s.run.Outcomes[cause]))
	} else if with := s.joins(ctx, i); with >= 0 {
		held(fmt.Errorf("%w with %s", ErrTurn, s.graph.names[with]))
	} else {
		w.settle(ctx, i, r, &o)
		s.excuse(i, &o)
	}
	s.moved[i] = o.Changed || o.Err == nil && last.Err != nil || o.Waits() && o.Diff != last.Diff
	return o
}

// units are those that the picked resources look at, in their order.
func (s *pass) units() []string {
	var all []string
	for i, r := range s.resources {
		if reader, ok := r.(UnitReader); ok && (s.picked == nil || s.picked[i]) {
			all = append(all, reader.Units()...)
		}
	}
	return all
}

// due reports whether a resource is looked at: it was picked, or one before it is not what it was.
func (s *pass) due(i int) bool {
	if s.picked == nil || s.picked[i] {
		return true
	}
	for _, j := range s.graph.before[i] {
		if s.moved[j] {
			return true
		}
	}
	return false
}

// firstOf returns the first index that is in a set, or -1.
func firstOf(indices []int, set []bool) int {
	for _, j := range indices {
		if set[j] {
			return j
		}
	}
	return -1
}

// settle checks, applies and checks again.
func (w *worker) settle(ctx context.Context, i int, r Resource, o *Outcome) {
	diff, err := w.check(ctx, i, r)
	if err != nil {
		o.Err = fmt.Errorf("cannot check: %w", err)
		return
	}
	o.Diff = bounded(diff.Text)
	if diff.Empty() {
		return
	}
	if w.audit {
		o.Err = ErrAudit
		return
	}
	if !w.apply {
		if o.Interrupts, err = interrupts(ctx, r); err != nil {
			o.Interrupts = "not known: " + bounded(err.Error())
		}
		return
	}
	if w.wait && w.hold(ctx, i, r, o) {
		return
	}
	w.begin(o)
	apply := r.Apply
	if guarded, ok := r.(Guarded); ok && w.confirm != nil {
		apply = func(ctx context.Context) error { return w.confirm.Apply(ctx, guarded) }
	}
	if o.Err = guard(ctx, applyTimeout, apply); o.Err != nil {
		return
	}
	again, err := w.check(ctx, i, r)
	switch {
	case err != nil:
		o.Err = fmt.Errorf("cannot check after the change: %w", err)
	case !again.Empty():
		o.Err = fmt.Errorf("still differs after the change: %s", bounded(again.Text))
	default:
		o.Changed = true
	}
}

// begin is called before a change.
func (w *worker) begin(o *Outcome) {
	if w.prefetch != nil {
		w.prefetch() // what was asked before a change says nothing after it
	}
	w.now(o.Resource)
}

func (w *worker) check(ctx context.Context, i int, r Resource) (diff Diff, err error) {
	if w.began != nil {
		w.began(i)
	}
	err = guard(ctx, checkTimeout, func(ctx context.Context) (err error) {
		diff, err = r.Check(ctx)
		return err
	})
	return diff, err
}

// guard bounds a call in time and turns a panic of one resource into its error: the others must go on being kept right.
func guard(ctx context.Context, timeout time.Duration, f func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("not done within %s", timeout))
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("defect: %v\n%s", p, bounded(string(debug.Stack())))
		}
	}()
	if err = f(ctx); err != nil && errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	return err
}

func bounded(s string) string {
	if len(s) > maxDiff {
		s = s[:maxDiff-4] + "\n..."
	}
	return strings.ToValidUTF8(s, "?")
}

// change is the outcome as it is reported.
func (o *Outcome) change(at time.Time) *agentv1.ResourceChange {
	c := &agentv1.ResourceChange{Resource: o.Resource, Diff: o.Diff, Drift: o.Drift, At: timestamppb.New(at)}
	switch {
	case errors.Is(o.Err, ErrAudit):
		c.Audit = true
	case o.Err != nil:
		c.Error = bounded(o.Err.Error())
	}
	return c
}
