//go:build linux

package main

import (
	"slices"
	"testing"
	"time"
)

// Keepalives are recognised by the exact size of their TLS record, 39 bytes. The stream has two of them (78 bytes) and data records of
// 300 and 40 bytes. The totals must not depend on where reads split the stream.
func TestKeepalivesAreCountedApartHoweverReadsAreCut(t *testing.T) {
	record := func(size int) []byte {
		return append([]byte{23, 3, 3, byte((size - recordHeader) >> 8), byte(size - recordHeader)}, make([]byte, size-recordHeader)...)
	}
	stream := slices.Concat(record(300), record(pingRecord), record(pingRecord+1), record(pingRecord))
	for size := 1; size <= len(stream); size++ {
		c := &countedConn{traffic: &traffic{}}
		for read := range slices.Chunk(stream, size) {
			c.count(read)
		}
		if data, keepalives := c.data.Load(), c.keepalives.Load(); data != 340 || keepalives != 78 {
			t.Fatalf("reads of %d bytes: got %d of data and %d of keepalives, want 340 and 78", size, data, keepalives)
		}
	}
}

// A measured cost is usable only if its mean is more than two standard errors above zero. A single outlier, such as a garbage
// collection during an idle sample, must not hide the cost.
func TestACostIsResolvedOnlyAboveTheNoise(t *testing.T) {
	for name, test := range map[string]struct {
		samples []float64
		want    bool
	}{
		"nothing":        {make([]float64, 40), false},
		"negative":       {slices.Repeat([]float64{-1, -2}, 20), false},
		"noise":          {slices.Repeat([]float64{-9, 10}, 20), false},
		"clear":          {slices.Repeat([]float64{1, 2}, 20), true},
		"one collection": {append(slices.Repeat([]float64{1, 2}, 20), -900), true},
	} {
		if got := meanOf(test.samples); got.exceedsNoise() != test.want {
			t.Errorf("%s: %+v is resolved: %t, want %t", name, got, got.exceedsNoise(), test.want)
		}
	}
}

func TestFitFindsALine(t *testing.T) {
	if mean, slope := fit([]float64{10, 12, 14, 16}); mean != 13 || slope != 2 {
		t.Errorf("got mean %v and slope %v, want 13 and 2", mean, slope)
	}
}

// The benchmark fails if any series of the server's counter of planning errors is nonzero. A missing counter is accepted, because older
// servers lack it.
func TestOnlyACountedPlanDifferenceFails(t *testing.T) {
	for metrics, fails := range map[string]bool{
		"go_goroutines 9\n": false,
		"# TYPE " + planDifferences + " counter\n" + planDifferences + " 0\n": false,
		planDifferences + " 10\n": true,
		planDifferences + `{of="a"} 0` + "\n" + planDifferences + `{of="b"} 1`: true,
	} {
		if err := noDifferences(metrics); (err != nil) != fails {
			t.Errorf("%q: got %v, want a failure: %t", metrics, err, fails)
		}
	}
}

// The leak check ignores the first hour, and then allows these gauges 5% growth per hour. "level" stops growing after an hour and
// passes. "leak" keeps growing and "brief" has too few samples, so both fall short of their goals.
func Example_levellingOffIsJudgedAfterTheFirstHour() {
	u := usage{{"brief", "MB", 5}: {7, 7}}
	leak, level := gauge{"leak", "MB", 5}, gauge{"level", "MB", 5}
	for minute := range 81 {
		u[leak] = append(u[leak], float64(30+minute))
		u[level] = append(u[level], float64(min(minute, 60)))
	}
	u.print(newResults(1, 1), time.Minute)
	// Output:
	// RESULT fleet_day_brief_first_1x1 7 MB goal none ok
	// RESULT fleet_day_brief_last_1x1 7 MB goal none ok
	// RESULT fleet_day_brief_trend_measured_1x1 0 figures goal 1 short
	// RESULT fleet_day_leak_first_1x1 30 MB goal none ok
	// RESULT fleet_day_leak_last_1x1 110 MB goal none ok
	// RESULT fleet_day_leak_trend_1x1 60 %/h goal 5 short
	// RESULT fleet_day_level_first_1x1 0 MB goal none ok
	// RESULT fleet_day_level_last_1x1 60 MB goal none ok
	// RESULT fleet_day_level_trend_1x1 0 %/h goal 5 ok
}

// The reference server is measured only for comparison, so its 40 s do not miss the goal of 15 s.
func Example_referenceHasRatiosAndNoGoals() {
	own, other := newResults(1, 1), newResults(1, 1)
	other.label, other.reference = "1x1_reference", true
	own.print("file_time", 10, "s", 15)
	other.print("file_time", 40, "s", 15)
	own.printRatios(other)
	// Output:
	// RESULT fleet_file_time_1x1 10 s goal 15 ok
	// RESULT fleet_file_time_1x1_reference 40 s goal none ok
	// RESULT fleet_file_time_to_reference_1x1 0.25 x goal none ok
}
