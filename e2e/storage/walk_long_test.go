//go:build machine

package storage

//test:run long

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
	walkSeed  = flag.Uint64("seed", 1, "decides the steps of TestWalkOnBootedMachines")
	walkSteps = flag.Int("walk-steps", 100, "how many steps it takes at least")
)

// walkStep is one thing that the operator does. It changes the model to what must be true afterwards.
type walkStep struct {
	name string
	do   func(*walk)
}

// An episode is a sequence of steps between which no other change of the pool may occur. A story is a list of episodes that must run in
// order, but may be interleaved with other stories.
type (
	episode []walkStep
	story   []episode
)

// stories contains the steps that replace or add machines. Together they boot eight machines, so each story runs only once. The steps'
// methods are in the other walk_*_test.go files.
var stories = []story{
	{
		{{"scale up", (*walk).scaleUp}, {"change the first wave", (*walk).changeFirstWave}, {"approve", (*walk).resume},
			{"scale down", (*walk).scaleDown}},
		{{"begin a move that reorders", (*walk).beginMove}, {"change links between the passes", (*walk).relink},
			{"outgrow the new disk", (*walk).outgrow}, {"make room", (*walk).makeRoom},
			{"scale up a slot that missed the move", (*walk).scaleUp}, {"scale down", (*walk).scaleDown},
			{"undo, with agents restarted in mid-copy", (*walk).undoMove}},
	},
	{{{"unkeep", (*walk).stopKeepingDisk}, {"replace", (*walk).replace},
		{"keep again", (*walk).keepAgain}, {"kill the machine", (*walk).killMachine}}},
	{{{"add a disk", (*walk).addDisk}}},
}

// inPlaceChanges change the pool without replacing a machine.
var inPlaceChanges = []episode{
	{{"change a file", (*walk).change}},
	{{"grow", (*walk).grow}},
	{{"reorder in place", (*walk).reorderInPlace}},
	{{"new mount point", (*walk).remount}},
	{{"pause, and change", (*walk).pause}, {"resume", (*walk).resume}},
	{{"hold, and change", (*walk).hold}, {"release", (*walk).release}},
}

// fileSteps change only files on the disks, and can run at any point.
var fileSteps = []walkStep{
	{"write", (*walk).write}, {"overwrite", (*walk).overwrite}, {"link", (*walk).link}, {"break a link", (*walk).breakLink},
	{"delete", (*walk).remove}, {"exec", (*walk).execOnPool}, {"workflow", (*walk).runWorkflow},
}

// randomSteps returns at least n steps in a random order, including every kind of step.
func randomSteps(r *rand.Rand, n int) (steps []walkStep) {
	rounds := max(1, n/50)
	remaining := slices.Clone(stories)
	for _, e := range slices.Repeat(inPlaceChanges, rounds) {
		remaining = append(remaining, story{e})
	}
	for len(remaining) > 0 {
		i := r.IntN(len(remaining))
		steps = append(steps, remaining[i][0]...)
		if remaining[i] = remaining[i][1:]; len(remaining[i]) == 0 {
			remaining = slices.Delete(remaining, i, i+1)
		}
	}
	insert := func(s walkStep) { steps = slices.Insert(steps, r.IntN(len(steps)+1), s) }
	for range rounds {
		insert(walkStep{"restart the server", (*walk).restartServer})
	}
	for i := 0; i < len(fileSteps) || len(steps) < n; i++ {
		insert(fileSteps[i%len(fileSteps)])
	}
	return steps
}

// TestWalkOnBootedMachines is a model-based test. It runs a random sequence of operations on a pool with kept disks at two qemu
// providers, and compares the machines with the model after every step. It boots nine machines.
//
//test:run seeded
func TestWalkOnBootedMachines(t *testing.T) {
	t.Parallel()
	w := &walk{Cluster: harness.StartCluster(t), rand: rand.New(rand.NewPCG(*walkSeed, 0))}
	steps := slices.Insert(randomSteps(w.rand, *walkSteps), 0, walkStep{"create", (*walk).create})
	providers := w.SecondSubnet.Fill(fmt.Sprintf(harness.QemuProviderManifest, "east", 0) + "---" +
		fmt.Sprintf(harness.QemuProviderManifest, "west", 128))
	w.CLI("apply", "-f", w.WriteManifest(providers+"---"+walkWorkflow), "--yes")
	w.DrainQuickly()
	began := time.Now()
	for i, step := range steps {
		t.Logf("seed %d, step %d, at %s: %s", *walkSeed, i, time.Since(began).Round(time.Second), step.name)
		step.do(w)
		w.check()
	}
}
