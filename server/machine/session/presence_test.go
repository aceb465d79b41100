package session

import (
	"context"
	"testing"
	"time"
)

// addSession must distinguish a cloned machine from one that reconnects. It reports a clone only if both the boot ID and the address
// differ, and either the previous connection was active within aliveWithin, or a displaced connection comes back within returnsIn. Each
// connection is {boot ID, address, time since the previous connection}.
func TestClone(t *testing.T) {
	type connection struct {
		boot, address string
		after         time.Duration
	}
	tests := []struct {
		name        string
		connections []connection
		clone       bool
	}{
		{"connection broke", []connection{{"b1", "a1", 0}, {"b1", "a1", time.Second}}, false},
		{"new address of the same boot", []connection{{"b1", "a1", 0}, {"b1", "a2", time.Second}}, false},
		{"rebooted", []connection{{"b1", "a1", 0}, {"b2", "a1", time.Second}}, false},
		{"rebooted elsewhere, later", []connection{{"b1", "a1", 0}, {"b2", "a2", time.Minute}}, false},
		{"elsewhere while alive", []connection{{"b1", "a1", 0}, {"b2", "a2", 5 * time.Second}}, true},
		{"the replaced one returns", []connection{{"b1", "a1", 0}, {"b2", "a2", time.Minute}, {"b1", "a1", 30 * time.Second}}, true},
		{"the replaced one returns much later", []connection{{"b1", "a1", 0}, {"b2", "a2", time.Minute}, {"b1", "a1", time.Hour}}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			h := &Hub{
				sessions: map[string]*session{}, displaced: map[string]origin{}, changed: make(chan struct{}), behind: map[*session]bool{},
			}
			now, clone := time.Unix(1e9, 0), false
			for _, c := range tt.connections {
				now = now.Add(c.after)
				_, end := context.WithCancelCause(t.Context())
				s := &session{machine: "m", boot: c.boot, address: c.address, end: end}
				s.last.Store(now.UnixNano())
				if clone = h.addSession(s, now); clone {
					break
				}
			}
			if clone != tt.clone {
				t.Errorf("clone %v, want %v", clone, tt.clone)
			}
			if _, ids := h.Sessions(); (len(ids) == 0) != tt.clone {
				t.Errorf("sessions %v, want none for a clone and one otherwise", ids)
			}
		})
	}
}
