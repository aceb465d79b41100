//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
)

// planDifferences is the metric of a server's self-check. The leader decides its next actions incrementally, from changed rows only,
// and periodically recomputes them from scratch. The metric counts disagreements, each of which means that a change was missed.
const planDifferences = "provisionr_server_plan_differences_total"

// checkPlans fails the benchmark if a server's incremental planning has differed from a full plan, or its metrics cannot be read. Call
// it before killing a server, which resets the counter.
func (f *fleet) checkPlans(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	for _, s := range f.servers() {
		if s.killed() {
			continue
		}
		metrics, err := s.metrics(ctx)
		if err := cmp.Or(err, noDifferences(metrics)); err != nil && f.failure == nil {
			f.failure = fmt.Errorf("%s: cannot confirm the plans of %s (PROFILES keeps its log): %w", f.label, s.name(), err)
			progress("%v", f.failure)
		}
	}
}

// noDifferences returns an error if the counter is not zero. Older servers lack the counter, which is accepted.
func noDifferences(metrics string) error {
	for line := range strings.SplitSeq(metrics, "\n") {
		if strings.HasPrefix(line, planDifferences) && !strings.HasSuffix(line, " 0") {
			return fmt.Errorf("it has missed a change: %s", line)
		}
	}
	return nil
}
