package prove

import (
	"testing"
	"time"
)

// bucket rounds a clock offset to 1, 2 or 5 times a power of ten, and at least 1 ms, so that the reported text does not change with
// every measurement. 24 hours are 86,400 s, and so become 100,000 s.
func TestBucketRoundsToOneTwoOrFive(t *testing.T) {
	for d, want := range map[time.Duration]time.Duration{
		0: time.Millisecond, 140 * time.Millisecond: 100 * time.Millisecond, 9990 * time.Millisecond: 10 * time.Second, 10010 * time.Millisecond: 10 * time.Second,
		24 * time.Hour: 100000 * time.Second,
	} {
		if got := bucket(d); got != want {
			t.Errorf("bucket(%s) = %s, want %s", d, got, want)
		}
	}
}
