package findings

import (
	"fmt"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// byRun begins Hold.by if a run holds the machine. No user's name has a space.
const byRun = "run "

// RunAsHolder returns Hold.by for a run.
func RunAsHolder(run string) string { return byRun + run }

// HoldingRun returns the run that has a hold, or "" if it is a person's.
func HoldingRun(h *provisionrv1.Hold) string {
	if run, ok := strings.CutPrefix(h.GetBy(), byRun); ok {
		return run
	}
	return ""
}

// Held describes a hold, as in "held by ann until 2026-03-01 14:00:00 UTC: a new disk". It returns "" for nil.
func Held(h *provisionrv1.Hold) string {
	switch {
	case h == nil:
		return ""
	case HoldingRun(h) != "":
		return fmt.Sprintf("held by %s: %s", h.GetBy(), h.GetReason())
	}
	return fmt.Sprintf("held by %s until %s: %s", h.GetBy(), h.GetUntil().AsTime().UTC().Format("2006-01-02 15:04:05 MST"), h.GetReason())
}

// ServersAsHolder is who holds a machine during its last backup.
const ServersAsHolder = "the servers"

// HoldRemedy returns the command that ends a person's hold, or that shows the run which has it.
func HoldRemedy(slot string, h *provisionrv1.Hold) *provisionrv1.Remedy {
	if run := HoldingRun(h); run != "" {
		return &provisionrv1.Remedy{Command: "provisionr workflow show " + run, Effect: "shows the run"}
	}
	if h.GetBy() == ServersAsHolder {
		return &provisionrv1.Remedy{Command: "provisionr why " + slot, Effect: "shows what it waits for"}
	}
	return &provisionrv1.Remedy{Command: "provisionr machine release " + slot, Effect: "ends the hold"}
}

// HoldLine names a held machine, its hold and the remedy.
func HoldLine(slot string, h *provisionrv1.Hold) string {
	remedy := HoldRemedy(slot, h)
	return fmt.Sprintf("%s is %s; `%s` %s", slot, Held(h), remedy.GetCommand(), remedy.GetEffect())
}
