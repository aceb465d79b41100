// Package waveplan divides machines into waves, the batches in which a rollout or a workflow processes them. Each wave is a number or a
// percentage of the machines, and the last one repeats as needed. The servers and the CLI both use this package.
package waveplan

import (
	"strconv"
	"strings"
)

// defaultWaves are one machine, then all others.
var defaultWaves = []string{"1", "100%"}

// UpTo returns how many of size machines will have a change after the next wave, given that done of them already have it. For example,
// with the waves ["1", "25%"] and 8 machines, successive results are 1, 3, 5, 7 and 8.
func UpTo(waves []string, size, done int) int {
	if len(waves) == 0 {
		waves = defaultWaves
	}
	sum := 0
	for i := 0; sum <= done && sum < size; i++ {
		sum += waveSize(waves[min(i, len(waves)-1)], size)
	}
	return min(sum, size)
}

// Count returns the number of waves that a change needs to reach size machines.
func Count(waves []string, size int) int {
	return Number(waves, size, size)
}

// waveSize returns the number of machines in a wave, at least 1. Percentages are rounded up.
func waveSize(wave string, size int) int {
	text, percent := strings.CutSuffix(wave, "%")
	n, err := strconv.Atoi(text)
	if err != nil {
		return 1 // Admission rejects invalid waves.
	}
	if percent {
		n = (n*size + 99) / 100
	}
	return max(1, n)
}

// Number returns the number of the wave, counting from 1, after which done of size machines have the change.
func Number(waves []string, size, done int) int {
	n := 0
	for reached := 0; reached < min(done, size); n++ {
		reached = UpTo(waves, size, reached)
	}
	return n
}
