package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/provisionr/provisionr/server/reconcile/planner"
)

const (
	// minRounds is the least number of rounds that a trend is drawn from.
	minRounds = 10
	// keptKiB is the heap that a replacement may leave behind while the old machine's record and events are kept. A session that
	// leaks, or proofs that stay, take more.
	keptKiB = 12
)

// usage has one sample of the server for each round.
type usage struct {
	heapKiB, goroutines, descriptors []float64
	// kept counts the rounds before the first gone machine could be forgotten. Until then the heap grows by design.
	kept int
}

// churn replaces 1 % of the machines each minute.
func (f *fleet) churn(ctx context.Context) error {
	machines, random := f.slots(), rand.New(rand.NewPCG(1, 1))
	each := max(1, f.size/100)
	var u usage
	var late float64
	began := time.Now()
	p, err := f.probing(ctx, func(ctx context.Context) error {
		for round := 1; round <= f.rounds; round++ {
			random.Shuffle(len(machines), func(a, b int) { machines[a], machines[b] = machines[b], machines[a] })
			due := time.Now().Add(f.minute)
			if err := f.replaceAll(ctx, machines[:each]); err != nil {
				return err
			}
			if time.Now().After(due) {
				late++
			}
			// It takes two collections to empty the pools of buffers.
			name := fmt.Sprintf("heap-%03d", round)
			if err := errors.Join(sleep(ctx, time.Until(due)), f.profileHeap(ctx, "pooled-"+name), f.profileHeap(ctx, name)); err != nil {
				return err
			}
			if err := u.sample(ctx, f.server); err != nil {
				return err
			}
			if time.Since(began) < planner.ForgetAfter+time.Minute {
				u.kept = round
			}
			progress("  round %d: %.0f KiB of heap, %.0f goroutines, %.0f descriptors",
				round, u.heapKiB[round-1], u.goroutines[round-1], u.descriptors[round-1])
		}
		return nil
	})
	if err != nil {
		return err
	}
	f.print("churn_late_rounds", late, "rounds", 0)
	f.printProbes("churn", p)
	f.printTrend("goroutines", u.goroutines, 2)
	f.printTrend("descriptors", u.descriptors, 2)
	f.printTrend("heap_while_kept", u.heapKiB[:u.kept], noGoal)
	_, slope := fit(u.heapKiB[:u.kept])
	f.printSigned("churn_heap_per_replacement", slope/float64(each), "KiB", keptKiB)
	if steady := u.heapKiB[u.kept:]; len(steady) >= minRounds {
		f.printTrend("heap", steady, 5)
	} else {
		progress("  whether the heap levels off shows only %d rounds after the first hour", minRounds)
	}
	return nil
}

func (f *fleet) replaceAll(ctx context.Context, slots []slot) error {
	if err := forEach(ctx, slots, f.delete); err != nil {
		return err
	}
	if err := forEach(ctx, slots, f.adopt); err != nil {
		return err
	}
	return f.awaitProven(ctx)
}

// sample reads the server's metrics. The allocated heap would include the garbage of the profile and the scrape, so it takes the target
// that the last collection has set. Without GOGC's share, that is the live heap and a part of the stacks in use.
func (u *usage) sample(ctx context.Context, s *server) error {
	return until(ctx, time.Second, func() error {
		metrics, err := s.get(ctx, "/metrics")
		if err != nil {
			return err
		}
		percent, _ := valueOf(metrics, "go_gc_gogc_percent")
		if percent > 100 {
			return fmt.Errorf("GOGC is %v, as after a burst of work", percent)
		}
		target, hasTarget := valueOf(metrics, "go_memstats_next_gc_bytes")
		goroutines, hasGoroutines := valueOf(metrics, "go_goroutines")
		descriptors, hasDescriptors := valueOf(metrics, "process_open_fds")
		if !hasTarget || !hasGoroutines || !hasDescriptors {
			return fmt.Errorf("the metrics of %s lack the heap, goroutines or descriptors", s.name())
		}
		u.heapKiB = append(u.heapKiB, target/(1+percent/100)/1024)
		u.goroutines, u.descriptors = append(u.goroutines, goroutines), append(u.descriptors, descriptors)
		return nil
	})
}

// printTrend prints the growth in 60 rounds as a share of the mean.
func (f *fleet) printTrend(name string, samples []float64, goal float64) {
	mean, slope := fit(samples)
	f.printSigned("churn_trend_of_"+name, 100*60*slope/mean, "%/h", goal)
}
