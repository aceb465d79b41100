package dnszone

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueriesAreCountedPerMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var history queryHistory
		start := time.Now()
		go history.sample(t.Context(), func() uint64 { return uint64(time.Since(start) / time.Second) })
		// Two full minutes pass, and the last sample of the third is taken after 10 seconds.
		time.Sleep(131 * time.Second)
		if got := history.perMinute()[56:]; !slices.Equal(got, []uint64{0, 60, 60, 10}) {
			t.Errorf("at one query per second, the last minutes have %v, want [0 60 60 10]", got)
		}
	})
}
