package prove

import (
	"testing"
	"time"
)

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
