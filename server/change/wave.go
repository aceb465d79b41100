package change

import (
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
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

// Waves returns the number of waves that a change needs to reach size machines.
func Waves(policy *provisionrv1.RolloutPolicy, size int) int {
	n := 0
	for has := 0; has < size; n++ {
		has = UpTo(policy.GetWaves(), size, has)
	}
	return n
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
