//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/pool/planner"
)

// minSteady is the least number of samples from which a trend is judged.
const minSteady = 20

type gauge struct {
	name, unit string
	// maxGrowth is the largest growth that is considered flat, in percent per hour.
	maxGrowth float64
}

// usage records the servers' resource usage once per round, to detect leaks. Each sample is the sum over all servers, so that it is
// unaffected when agents or leadership move between them.
type usage map[gauge][]float64

// sample appends one sample of every gauge, and saves each server's heap profile in a file whose path begins with prefix.
func (u usage) sample(ctx context.Context, servers []*server, prefix string) error {
	sums := map[gauge]float64{}
	for _, s := range servers {
		// A server collects its garbage before it takes a heap profile.
		file := prefix + "-" + s.name() + ".pprof"
		if err := retry(ctx, time.Second, func() error { return servers[0].profileOf(ctx, s, "heap", file) }); err != nil {
			return err
		}
		metrics, err := s.metrics(ctx)
		if err != nil {
			return err
		}
		if live, found := valueOf(metrics, "go_gc_heap_live_bytes"); found {
			sums[gauge{name: "live_heap", unit: "MB", maxGrowth: 2}] += live / 1e6
		}
		goroutines, _ := valueOf(metrics, "go_goroutines")
		descriptors, _ := valueOf(metrics, "process_open_fds")
		sums[gauge{name: "goroutines", unit: "goroutines", maxGrowth: 2}] += goroutines
		sums[gauge{name: "descriptors", unit: "descriptors", maxGrowth: 2}] += descriptors
		sums[gauge{"memory", "MB", noGoal}] += s.memoryKiB("RssAnon") * 1024 / 1e6
		// The audit trail is kept for 400 days, so no run sees it level off.
		trail := folderBytes(filepath.Join(s.dir, "data", "audit"))
		sums[gauge{"audit_trail", "MB", noGoal}] += trail / 1e6
		sums[gauge{name: "other_data", unit: "MB", maxGrowth: 5}] += (folderBytes(filepath.Join(s.dir, "data")) - trail) / 1e6
	}
	for g, sum := range sums {
		u[g] = append(u[g], sum)
	}
	return nil
}

// folderBytes returns the total size of a directory tree, ignoring files that vanish during the walk.
func folderBytes(dir string) (sum float64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			sum += float64(info.Size())
		}
		return nil
	})
	return sum
}

// print prints each gauge's first and last value and its trend. The trend excludes the first planner.ForgetAfter, during which records
// of deleted machines accumulate by design.
func (u usage) print(r *results, minute time.Duration) {
	growing := int(planner.ForgetAfter / minute)
	for _, g := range slices.SortedFunc(maps.Keys(u), func(a, b gauge) int { return cmp.Compare(a.name, b.name) }) {
		name, samples := "day_"+g.name, u[g]
		progress("  %s by minute: %.0f", g.name, samples)
		r.print(name+"_first", samples[0], g.unit, noGoal)
		r.print(name+"_last", samples[len(samples)-1], g.unit, noGoal)
		if len(samples) < growing+minSteady {
			r.printUnmeasured(name+"_trend", fmt.Sprintf("that takes DAY=%d", leaderRound+1+growing+minSteady))
			continue
		}
		mean, slope := fit(samples[growing:])
		r.printSigned(name+"_trend", 100*slope/mean/minute.Hours(), "%/h", g.maxGrowth)
	}
}
