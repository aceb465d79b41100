package transfer

import (
	"testing"

	"golang.org/x/sys/unix"
)

// The key comes from the old machine, so it stays the same when the replacement's clock is set.
func TestChecksumIsReusedOnlyWithTheSameClockKeyAndDevice(t *testing.T) {
	for name, tt := range map[string]struct {
		key              string
		file             unix.Stat_t
		clockSet, reused bool
	}{
		"nothing has changed": {reused: true},
		"the clock was set":   {clockSet: true},
		"another key":         {key: "other"},
		"another device":      {file: unix.Stat_t{Dev: 1}},
	} {
		c := NewChecksums()
		c.cacheFor("/data", 0, "").put(&unix.Stat_t{Size: 1}, checksum{1})
		c.clockWasSet = func() bool { return tt.clockSet }
		tt.file.Size = 1
		if _, got := c.cacheFor("/data", uint64(tt.file.Dev), tt.key).get(&tt.file); got != tt.reused {
			t.Errorf("%s: reused = %t, want %t", name, got, tt.reused)
		}
	}
}
