package chart

import (
	"fmt"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/format"
	"github.com/provisionr/provisionr/server/console/lists"
)

// A Cell is one machine in a grid.
type Cell struct{ ID, Label, Class string }

// Cells returns a cell for each machine, coloured by phase. It marks machines that are on hold or still run an earlier generation of
// the pool's spec.
func Cells(pool *provisionrv1.Pool, machines []*provisionrv1.Machine) []Cell {
	all := make([]Cell, len(machines))
	for i, m := range machines {
		phase := format.Word(m.GetStatus().GetPhase())
		all[i] = Cell{ID: m.GetMetadata().GetName(), Label: m.GetSpec().GetSlot() + ": " + phase, Class: format.Tone(phase)}
		if hold := m.GetStatus().GetHold(); hold != nil {
			all[i].Label += ", " + findings.Held(hold)
			all[i].Class = "warn"
		}
		if proven := m.GetStatus().GetProvenGeneration(); phase == "ready" && proven < pool.GetMetadata().GetGeneration() {
			all[i].Label += fmt.Sprint(", still on generation ", proven)
			all[i].Class += " behind"
		}
	}
	return all
}

// PhaseShare is the machines in one phase, as a segment of a bar. X and Width are percentages.
type PhaseShare struct {
	Phase    string
	Count    int
	X, Width float64
}

// PhaseShares divides a bar among the phases, ready first.
func PhaseShares(machines []*provisionrv1.Machine) []PhaseShare {
	counts := map[provisionrv1.Phase]int{}
	for _, m := range machines {
		counts[m.GetStatus().GetPhase()]++
	}
	var shares []PhaseShare
	x := 0.0
	isReady := func(p provisionrv1.Phase) bool { return p == provisionrv1.Phase_PHASE_READY }
	for _, phase := range lists.FirstIf(slices.Sorted(maps.Keys(counts)), isReady) {
		width := percent(counts[phase], len(machines))
		shares = append(shares, PhaseShare{format.Word(phase), counts[phase], x, width})
		x += width
	}
	return shares
}
