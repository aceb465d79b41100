package main

import (
	"slices"
	"testing"
)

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
		if got := meanOf(test.samples); got.resolved() != test.want {
			t.Errorf("%s: %+v is resolved: %t, want %t", name, got, got.resolved(), test.want)
		}
	}
}

func TestFitFindsALine(t *testing.T) {
	if mean, slope := fit([]float64{10, 12, 14, 16}); mean != 13 || slope != 2 {
		t.Errorf("got mean %v and slope %v, want 13 and 2", mean, slope)
	}
}
