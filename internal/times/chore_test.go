package times

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowChoreRunsLessOften(t *testing.T) {
	for takes, want := range map[time.Duration]int{0: 59, 3 * time.Second: 6} {
		synctest.Test(t, func(t *testing.T) {
			var chore Chore
			runs := 0
			for end := time.Now().Add(time.Hour); time.Now().Before(end); time.Sleep(time.Second) {
				if chore.Do(func() { time.Sleep(takes) }) {
					runs++
				}
			}
			if runs != want {
				t.Errorf("work of %s ran %d times in an hour, want %d", takes, runs, want)
			}
		})
	}
}
