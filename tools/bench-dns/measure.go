//go:build linux

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// table contains the throughput measurements by server name, with one value per round.
type table struct {
	name string
	// second is answers per second of wall time. work is answers per second of the server's CPU time.
	second, work map[string][]float64
}

func newTable(name string) *table {
	return &table{name: name, second: map[string][]float64{}, work: map[string][]float64{}}
}

// throughput saturates each server once per round and records the results in t. Each round starts with a different server.
func (b bench) throughput(t *table, all []*server, queries []query) error {
	for round := range b.rounds {
		for i := range all {
			s := all[(round+i)%len(all)]
			before := s.process.cpu()
			o, err := b.send(s, load{queries: queries, length: b.length, sample: sampled})
			used := s.process.cpu() - before
			if err != nil {
				return err
			}
			if o.lost > o.answered/100 {
				fmt.Printf("  %s did not answer %d of %d queries\n", s.name, o.lost, o.lost+o.answered)
			}
			t.second[s.name] = append(t.second[s.name], o.perSecond())
			t.work[s.name] = append(t.work[s.name], float64(o.answered)/max(used, tick).Seconds())
		}
	}
	return nil
}

// send runs a load test against a server. It tries up to five times if no query is answered.
func (b bench) send(s *server, l load) (o *outcome, err error) {
	l.port, l.cpu = s.port, b.loadCPU
	for range 5 {
		if o, err = l.run(); !errors.Is(err, errSilent) || b.ctx.Err() != nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.name, err)
	}
	return o, b.ctx.Err()
}

// memory prints how much more memory each server uses than its baseline in empty, which was measured without hosts.
func (b bench) memory(t *table, all []*server, empty map[string]int) error {
	b.pause(settle)
	for _, s := range all {
		size, err := s.memory()
		if err = errors.Join(err, b.ctx.Err()); err != nil {
			return err
		}
		result(t.name+"_memory_"+s.name, float64(size-empty[s.name])/1e6, "MB", 0)
	}
	return nil
}

// floor is the goal for our answers per CPU second, as a multiple of the better result of NSD and Knot.
const floor = 1.2

// report prints each server's median throughput, and the ratio of ours to that of the better competitor.
func (t *table) report() {
	for _, name := range slices.Sorted(maps.Keys(t.work)) {
		result(t.name+"_rate_"+name, median(t.second[name]), "queries/s", 0)
		result(t.name+"_work_"+name, median(t.work[name]), "queries/CPU-s", 0)
	}
	var ratios []float64
	for round, ours := range t.work["provisionr"] {
		ratios = append(ratios, ours/max(t.work["nsd"][round], t.work["knot"][round]))
	}
	result(t.name+"_work_vs_better_peer", median(ratios), "x", floor)
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// result prints a machine-readable RESULT line, which ends in "short" if value is below the goal least and in "ok" otherwise. A least
// of zero means that there is no goal.
func result(name string, value float64, unit string, least float64) {
	target, verdict := fmt.Sprint(least), "ok"
	switch {
	case least == 0:
		target = "none"
	case !(value >= least):
		verdict = "short"
	}
	digits := 3
	if value >= 100 {
		digits = 0
	}
	fmt.Printf("RESULT %s %.*f %s goal %s %s\n", name, digits, value, unit, target, verdict)
}
