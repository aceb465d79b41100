package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
)

// noGoal is the goal of a figure that only informs.
const noGoal = math.MaxFloat64

// results are the figures of one size.
type results struct {
	size int
	// label is POOLSxMACHINES, such as 10x1000.
	label string
	// cpu has the server's CPU seconds in each scenario that finished.
	cpu map[string]float64
	// serverKiB is the server's memory with all agents, or 0 if it was not measured.
	serverKiB float64
}

func newResults(size, pools int) *results {
	return &results{size: size, label: fmt.Sprintf("%dx%d", pools, size/pools), cpu: map[string]float64{}}
}

// print prints a figure that should be at most its goal.
func (r *results) print(name string, value float64, unit string, goal float64) {
	text := "none"
	if goal != noGoal {
		text = number(goal)
	}
	printResult(name+"_"+r.label, value, unit, text, value <= goal)
}

func printResult(name string, value float64, unit, goal string, ok bool) {
	verdict := "short"
	if ok {
		verdict = "ok"
	}
	fmt.Printf("RESULT fleet_%s %s %s goal %s %s\n", name, number(value), unit, goal, verdict)
}

func number(v float64) string { return strconv.FormatFloat(math.Round(v*1000)/1000, 'f', -1, 64) }

// printGrowth prints how the server's costs grow between the two largest sizes, and for changes of one machine also from the smallest.
func printGrowth(all []*results) {
	if len(all) < 2 {
		return
	}
	smallest, second, largest := all[0], all[len(all)-2], all[len(all)-1]
	if second.serverKiB > 0 && largest.serverKiB > 0 {
		largest.print("memory_per_further_agent", (largest.serverKiB-second.serverKiB)/float64(largest.size-second.size), "KiB", noGoal)
	}
	for _, name := range slices.Sorted(maps.Keys(largest.cpu)) {
		goal := 1.1
		if slices.Contains([]string{"add", "replace", "report"}, name) {
			goal = noGoal
			if base := smallest.cpu[name]; base > 0 {
				largest.print(name+"_cpu_to_"+smallest.label, largest.cpu[name]/base, "x", 2)
			}
		}
		if base := second.cpu[name]; base > 0 {
			slope := math.Log(largest.cpu[name]/base) / math.Log(float64(largest.size)/float64(second.size))
			largest.print(name+"_cpu_exponent", slope, "exponent", goal)
		}
	}
}
