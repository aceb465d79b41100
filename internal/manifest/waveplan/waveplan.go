// Package waveplan divides machines into the waves of a rollout or a workflow, for servers and the command line alike.
package waveplan

import (
	"strconv"
	"strings"
)

// defaultWaves are one machine, then all others.
var defaultWaves = []string{"1", "100%"}

// UpTo returns how many of size machines have the change after the next wave, if has of them have it now.
func UpTo(waves []string, size, has int) int {
	if len(waves) == 0 {
		waves = defaultWaves
	}
	sum := 0
	for i := 0; sum <= has && sum < size; i++ {
		sum += waveSize(waves[min(i, len(waves)-1)], size)
	}
	return min(sum, size)
}

// Count returns the number of waves that a change needs to reach size machines.
func Count(waves []string, size int) int {
	return Number(waves, size, size)
}

// waveSize returns how many machines a wave has: 10% of five is one.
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

// Number returns the wave, from 1, that brings a change to has of size machines.
func Number(waves []string, size, has int) int {
	n := 0
	for reached := 0; reached < min(has, size); n++ {
		reached = UpTo(waves, size, reached)
	}
	return n
}
