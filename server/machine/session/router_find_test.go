package session

import (
	"testing"
	"time"
)

// noSessions panics if it is asked for the list of all sessions.
type noSessions struct{ Local }

func (noSessions) IsConnected(string) bool { return false }

// Server s2 has stopped answering polls, and its last answer still lists machine m, which has since moved to s3. The lookup is repeated
// because map iteration order is random.
func TestAgentIsFoundAfterItLeftASilentServer(t *testing.T) {
	r := &Router{config: RouterConfig{Self: "s1", Local: noSessions{}}, members: map[string]remoteSessions{
		"s2": {machines: setOf([]string{"m"}), at: time.Unix(1, 0)},
		"s3": {machines: setOf([]string{"m"}), at: time.Unix(60, 0)},
	}}
	for range 100 {
		if member := r.find("m"); member != "s3" {
			t.Fatalf("the session is at %q, want s3, which listed it most recently", member)
		}
	}
}

func TestFindingAnAgentDoesNotAllocate(t *testing.T) {
	r := &Router{config: RouterConfig{Self: "s1", Local: noSessions{}, Interval: time.Hour}, members: map[string]remoteSessions{
		"s2": {machines: setOf([]string{"there"}), at: time.Now()},
		"s3": {machines: setOf([]string{"at a silent server"}), at: time.Unix(1, 0)},
	}}
	if n := testing.AllocsPerRun(10, func() { r.HasSession("there") }); n != 0 {
		t.Errorf("%v allocations, want none", n)
	}
	for id, want := range map[string]bool{"there": true, "at a silent server": false, "nowhere": false} {
		if got := r.IsConnected(id); got != want {
			t.Errorf("%s is connected: %t, want %t", id, got, want)
		}
	}
}
