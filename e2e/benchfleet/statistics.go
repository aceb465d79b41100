//go:build linux

package main

import (
	"math"
	"slices"
)

// estimate is the lower and upper bound of a cost that was measured by subtracting the idle cost.
type estimate struct{ low, high float64 }

// exceedsNoise reports whether the cost stands out from the noise.
func (e estimate) exceedsNoise() bool { return e.low > 0 }

// meanOf returns the mean of at least two samples, plus and minus two standard errors. The highest and lowest 5% are winsorized,
// because one garbage collection of a large heap would dominate the result.
func meanOf(samples []float64) estimate {
	sorted, cut := slices.Sorted(slices.Values(samples)), len(samples)/20
	lowest, highest := sorted[cut], sorted[len(sorted)-1-cut]
	var sum, squares float64
	for _, v := range sorted {
		v = min(max(v, lowest), highest)
		sum, squares = sum+v, squares+v*v
	}
	n := float64(len(samples))
	mean := sum / n
	margin := 2 * math.Sqrt(max(0, squares/n-mean*mean)/(n-1))
	return estimate{mean - margin, mean + margin}
}

// fit returns the mean of at least two evenly spaced samples, and the slope of their least-squares line for each step.
func fit(samples []float64) (mean, slope float64) {
	n := float64(len(samples))
	for i, v := range samples {
		mean += v / n
		slope += (float64(i) - (n-1)/2) * v
	}
	return mean, slope * 12 / (n * (n*n - 1))
}
