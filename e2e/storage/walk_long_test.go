//go:build machine && long

package storage

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

var (
	walkSeed  = flag.Uint64("walk-seed", 1, "decides the steps of TestWalkOnBootedMachines")
	walkSteps = flag.Int("walk-steps", 100, "how many steps it takes at least")
)

// walkStep is one thing that the operator does. It changes the model to what must be true afterwards.
type walkStep struct {
	name string
	do   func(*walk)
}

// An episode is a run of steps with no other change of the pool between them. A story's episodes keep their order.
type (
	episode []walkStep
	story   []episode
)

// stories boot eight machines, so each is told once.
var stories = []story{
	{
		{{"scale up", (*walk).scaleUp}, {"change the first wave", (*walk).changeFirstWave}, {"approve", (*walk).proceed},
			{"scale down", (*walk).scaleDown}},
		{{"begin a move that reorders", (*walk).beginMove}, {"change links between the passes", (*walk).relink},
			{"outgrow the new disk", (*walk).outgrow}, {"make room", (*walk).makeRoom},
			{"scale up a slot that missed the move", (*walk).scaleUp}, {"scale down", (*walk).scaleDown},
			{"undo, with agents restarted in mid-copy", (*walk).undoMove}},
	},
	{{{"unkeep", (*walk).unkeep}, {"replace", (*walk).replace}, {"keep again", (*walk).keepAgain}, {"kill the machine", (*walk).killMachine}}},
	{{{"add a disk", (*walk).addDisk}}},
}

// changes happen in place.
var changes = []episode{
	{{"change a file", (*walk).change}},
	{{"grow", (*walk).grow}},
	{{"reorder in place", (*walk).reorderInPlace}},
	{{"new mount point", (*walk).remount}},
	{{"pause, and change", (*walk).pause}, {"resume", (*walk).proceed}},
	{{"hold, and change", (*walk).hold}, {"release", (*walk).release}},
}

// chores are possible at any time.
var chores = []walkStep{
	{"write", (*walk).write}, {"overwrite", (*walk).overwrite}, {"link", (*walk).link}, {"break a link", (*walk).breakLink},
	{"delete", (*walk).remove}, {"exec", (*walk).execOnPool}, {"workflow", (*walk).runWorkflow},
}

// deal returns at least n steps, among which is every kind.
func deal(r *rand.Rand, n int) (steps []walkStep) {
	rounds := max(1, n/50)
	deck := slices.Clone(stories)
	for _, e := range slices.Repeat(changes, rounds) {
		deck = append(deck, story{e})
	}
	for len(deck) > 0 {
		i := r.IntN(len(deck))
		steps = append(steps, deck[i][0]...)
		if deck[i] = deck[i][1:]; len(deck[i]) == 0 {
			deck = slices.Delete(deck, i, i+1)
		}
	}
	insert := func(s walkStep) { steps = slices.Insert(steps, r.IntN(len(steps)+1), s) }
	for range rounds {
		insert(walkStep{"restart the server", (*walk).restartServer})
	}
	for i := 0; i < len(chores) || len(steps) < n; i++ {
		insert(chores[i%len(chores)])
	}
	return steps
}

// TestWalkOnBootedMachines has a random operator work on a pool with kept disks at two qemu providers, and compares the machines with a
// model after every step. It boots nine machines.
func TestWalkOnBootedMachines(t *testing.T) {
	t.Parallel()
	w := &walk{Cluster: harness.StartCluster(t), rand: rand.New(rand.NewPCG(*walkSeed, 0))}
	steps := slices.Insert(deal(w.rand, *walkSteps), 0, walkStep{"create", (*walk).create})
	places := w.SecondSubnet.Fill(fmt.Sprintf(harness.QemuProviderManifest, "east", 0) + "---" + fmt.Sprintf(harness.QemuProviderManifest, "west", 128))
	w.CLI("apply", "-f", w.WriteManifest(places+"---"+walkWorkflow), "--yes")
	w.DrainQuickly()
	began := time.Now()
	for i, step := range steps {
		t.Logf("seed %d, step %d, at %s: %s", *walkSeed, i, time.Since(began).Round(time.Second), step.name)
		step.do(w)
		w.check()
	}
}
