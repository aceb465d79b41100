package host

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"
)

// prefetched has asked for two units at a time; the answers about the first are in, and those about the second where both is set.
func prefetched(t *testing.T, at time.Time, both bool) *prefetch {
	t.Helper()
	sent := []byte("OK 0123\r\n")
	for i, active := range []string{"active", "inactive"}[:map[bool]int{false: 1, true: 2}[both]] {
		unit := []listed{{"x", "", "loaded", active, "y", "", "/u", 0, "", "/"}}
		sent = append(sent, answerOf(t, dbus.TypeMethodReply, uint32(i*2+1), binary.LittleEndian, unit)...)
		sent = append(sent, answerOf(t, dbus.TypeMethodReply, uint32(i*2+2), binary.LittleEndian, dbus.MakeVariant("enabled"))...)
	}
	names := []string{"a.socket", "b.timer"}
	return &prefetch{query: queryWith(sent, names...), started: at, unused: slices.Clone(names)}
}

func TestPrefetchedStateIsUsedOnce(t *testing.T) {
	a := prefetched(t, time.Now(), true)
	for _, name := range []string{"b.timer", "a.socket"} {
		want := Unit{Load: "loaded", Active: map[string]string{"a.socket": "active", "b.timer": "inactive"}[name], Sub: "y", File: "enabled"}
		if u, ok := a.consume(name); !ok || u != want {
			t.Errorf("%s: %+v, %v", name, u, ok)
		}
		if _, ok := a.consume(name); ok {
			t.Errorf("%s: an answer served twice", name)
		}
	}
	if _, ok := a.consume("c.service"); ok {
		t.Error("an answer about what was not asked")
	}
}

func TestStalePrefetchIsDiscarded(t *testing.T) {
	for name, a := range map[string]*prefetch{"too old": prefetched(t, time.Now().Add(-2*prefetchTTL), true), "changed": prefetched(t, time.Now(), true)} {
		if name == "changed" {
			a.reset()
		}
		if _, ok := a.consume("a.socket"); ok || a.query != nil {
			t.Errorf("%s: an answer served", name)
		}
	}
}

func TestWhatIsNotAnsweredIsAskedAnew(t *testing.T) {
	a := prefetched(t, time.Now(), false)
	if _, ok := a.consume("a.socket"); !ok {
		t.Error("the first unit was answered")
	}
	if _, ok := a.consume("b.timer"); ok || a.query != nil {
		t.Error("the second unit was not answered")
	}
}
