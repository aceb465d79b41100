package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Requesting a reboot of a dead machine does not postpone its repair. A machine that disconnects after the request gets time to reboot.
func TestDeadMachineToReboot(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	for name, tt := range map[string]struct {
		asked time.Duration // when the reboot was requested, relative to now
		want  []string
	}{
		"asked when it was dead": {-time.Minute, []string{"move m-web-1 to terminating: replaced: the agent is silent and the instance is not running"}},
		"asked, then silent":     {-4 * time.Minute, nil},
	} {
		// The agent of web-1 disconnected three minutes ago, and the provider does not list the instance.
		s := newScene(1, nil).machine(1, provisionrv1.Phase_PHASE_UNREACHABLE, func(m *provisionrv1.Machine) {
			m.Status.Since = timestamppb.New(now.Add(-150 * time.Second))
			m.Status.Reboot = &provisionrv1.Reboot{BootId: "b1", Since: timestamppb.New(now.Add(tt.asked)), Deadline: timestamppb.New(now.Add(5 * time.Minute))}
		}).silent(1, now.Add(-3*time.Minute)).down(1)
		if got := s.decisions(t, now); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

// Two of five unreachable machines exceed maxUnavailable, so neither is replaced. They are a minority of the provider and the network,
// so only the per-pool rule can detect this outage.
func TestMoreSilenceThanTheBudgetIsAnOutage(t *testing.T) {
	for silent, want := range map[uint32]bool{1: true, 2: false} {
		s := newScene(5, nil)
		for i := uint32(1); i <= 5; i++ {
			if i <= silent {
				s.machine(i, provisionrv1.Phase_PHASE_UNREACHABLE, nil).silent(i, epoch)
			} else {
				s.machine(i, readyPhase, nil)
			}
		}
		if got := strings.Join(s.plan(t, epoch.Add(2*time.Hour)), "\n"); strings.Contains(got, "to terminating") != want {
			t.Errorf("with %d silent: planned %q, want a replacement: %t", silent, got, want)
		}
	}
}
