package pool

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/preview"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func machinesInPhase(n int, phase provisionrv1.Phase) []*provisionrv1.Machine {
	var out []*provisionrv1.Machine
	for i := range n {
		out = append(out, &provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: fmt.Sprintf("m-%d", i)},
			Spec:     &provisionrv1.MachineSpec{Pool: "web", Slot: fmt.Sprintf("web-%d", i+1), Index: uint32(i + 1)},
			Status:   &provisionrv1.MachineStatus{Phase: phase, Reason: strings.Repeat("long reason ", 30)},
		})
	}
	return out
}

// When the output is not a terminal, the progress display prints an unchanged phase or a repeated notice only once.
func TestLinesOnlyWhenSomethingChanges(t *testing.T) {
	var out bytes.Buffer
	d := newDisplay(&out, false)
	for range 3 {
		d.update(poolSnapshot{machines: machinesInPhase(1, provisionrv1.Phase_PHASE_READY)})
	}
	d.showNotice("waiting")
	d.showNotice("waiting")
	d.meter.Close()
	if got := out.String(); got != "web-1 ready\nwaiting\n" {
		t.Errorf("got %q, want the phase and the note once each", got)
	}
}

// Generation 3 starts to roll out at time 20, to fix a typo. The progress display must hide a failure that is left over from generation
// 2, unless the failure began after time 20 or also occurs with generation 3.
func TestCorrectionDoesNotShowThePreviousFailure(t *testing.T) {
	for name, tt := range map[string]struct {
		generation uint64
		since      int64
		shown      bool
	}{
		"before the correction":       {generation: 2, since: 10, shown: false},
		"with the correction too":     {generation: 3, since: 10, shown: true},
		"while it waits for its wave": {generation: 2, since: 30, shown: true},
	} {
		f := &provisionrv1.Failure{Cause: "a typo", Generation: tt.generation, Since: &timestamppb.Timestamp{Seconds: tt.since}}
		now := poolSnapshot{machines: machinesInPhase(1, provisionrv1.Phase_PHASE_DEGRADED), rollouts: []*provisionrv1.RolloutStatus{{
			Pool: "web", Generation: 3, Since: &timestamppb.Timestamp{Seconds: 20}, State: "waiting", Reason: "web-1 fails: a typo",
			Failure:  &provisionrv1.SlotFailure{Slot: "web-1", Failure: f},
			Machines: []*provisionrv1.RolloutMachine{{Id: "m-0", Machine: "web-1", State: "failing", Failure: f}},
		}}}
		now.machines[0].Status.Failure = f
		// Check every form of the display: the log's lines, the failures, the reasons for waiting, and the full and folded tables.
		for _, part := range []any{new(stepLog).newLines(now), now.failures(), liveWaits(now), liveTable(now, false), liveTable(now, true)} {
			if got := fmt.Sprint(part); strings.Contains(got, "a typo") != tt.shown {
				t.Errorf("a failure %s: got %s, want it shown: %v", name, got, tt.shown)
			}
		}
	}
}

func TestPlanShowsChangedFieldsAndOmitsUnchangedObjects(t *testing.T) {
	var out bytes.Buffer
	preview.Text{}.Changes(&out, []*provisionrv1.Change{
		{Action: "update", Kind: "Pool", Name: "web", Warnings: []string{"machines are replaced"}, Machines: []string{"replace web-1"},
			Fields: []*provisionrv1.FieldChange{{Path: "spec.size", Before: "1", After: "2"}, {Path: "spec.zone", Before: "a"}, {Path: "spec.network", After: "n"}}},
		{Action: "none", Kind: "Zone", Name: "default"},
	})
	want := `~ pool web
    size: 1 -> 2
    zone: a -> (none)
    network: n

  This replaces web-1.
  warning: machines are replaced

Plan: 1 pool to change. 1 machine to replace.
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}
