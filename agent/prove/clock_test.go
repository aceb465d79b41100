package prove

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/machine/ntp"
)

// Time servers may be away for a while: a clock that was right goes wrong only so fast.
func TestTheClockStaysRight(t *testing.T) {
	var l lastTime
	if server, _ := l.now(time.Now()); server != "" {
		t.Errorf("%s is known", server)
	}
	l.set("10.0.0.254", ntp.Answer{Offset: -10 * time.Millisecond, RTT: 20 * time.Millisecond})
	for passed, want := range map[time.Duration]time.Duration{0: 20 * time.Millisecond, time.Minute: 50 * time.Millisecond} {
		if server, off := l.now(l.at.Add(passed)); server != "10.0.0.254" || off != want {
			t.Errorf("after %s it is %s off %s, not %s", passed, off, server, want)
		}
	}
}

func TestClass(t *testing.T) {
	for d, want := range map[time.Duration]time.Duration{
		0: time.Millisecond, 140 * time.Millisecond: 100 * time.Millisecond, 9990 * time.Millisecond: 10 * time.Second, 10010 * time.Millisecond: 10 * time.Second,
		24 * time.Hour: 100000 * time.Second,
	} {
		if got := bucket(d); got != want {
			t.Errorf("class of %s is %s, want %s", d, got, want)
		}
	}
}
