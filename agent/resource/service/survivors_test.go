package service_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// unitsWithPIDs is a fake systemd in which the unit has the given processes after a restart.
type unitsWithPIDs struct {
	*hosttest.Units
	r    *rig
	pids string
}

func (l unitsWithPIDs) Restart(ctx context.Context, name string) error {
	hosttest.Write(l.r.t, l.r.host, "/sys/fs/cgroup/web/cgroup.procs", l.pids)
	return l.Units.Restart(ctx, name)
}

// dueForRestart returns a machine whose service runs as process 7. Process 8 would be its worker, and 9 another daemon.
func dueForRestart(t *testing.T) *rig {
	r := newWebRig(t)
	r.restartsForbidden = false
	r.editUnit("web.service", func(d *host.Detail) { d.Group = "/web" })
	hosttest.Write(t, r.host, "/sys/fs/cgroup/web/cgroup.procs", "7")
	for pid, parent := range map[string]string{"7": "1", "8": "7", "9": "1"} {
		hosttest.Write(t, r.host, "/proc/"+pid+"/stat", pid+" (web) S "+parent+strings.Repeat(" 5", 18))
	}
	r.setFiles("/etc/site", "a", "/etc/port", "81")
	return r
}

// convergeWithPIDs converges once with a restart that results in the given processes. It checks the systemd jobs, and whether the run
// fails because only old processes are left.
func (r *rig) convergeWithPIDs(pids, jobs string, fails bool) {
	r.t.Helper()
	r.host.Units = unitsWithPIDs{r.units, r, pids}
	if err := r.convergeExpectingJobs(jobs).Err(); fails != (err != nil) || fails != strings.Contains(fmt.Sprint(err), "old processes") {
		r.t.Errorf("with processes %q: got %v, want failure: %v", pids, err, fails)
	}
}

// systemd can report a successful restart although the old daemon survived. The agent must fail and retry until there is a new daemon.
func TestRestartIsOwedUntilAProcessIsNew(t *testing.T) {
	r := dueForRestart(t)
	r.convergeWithPIDs("7", "restart web", true)   // Fails, because the old daemon survived.
	r.convergeWithPIDs("7 8", "restart web", true) // Fails, because 8 is only the old daemon's worker.
	r.convergeWithPIDs("9", "restart web", false)  // Succeeds with a new daemon.
	r.convergeWithPIDs("9", "", false)
}

// If an operator replaces the surviving daemon, the agent does not restart it again.
func TestOwedRestartMayBeMadeByHand(t *testing.T) {
	r := dueForRestart(t)
	r.convergeWithPIDs("7", "restart web", true)
	if err := (unitsWithPIDs{r.units, r, "9"}).Restart(t.Context(), "web.service"); err != nil {
		t.Fatal(err)
	}
	r.convergeWithPIDs("9", "", false)
}

// A restart succeeds if there is a new process beside the old one, if no process is left, or if the unit is a oneshot.
func TestRestartMayKeepOldChildren(t *testing.T) {
	for pids, oneshot := range map[string]bool{"7 9": false, "": false, "7": true} {
		r := dueForRestart(t)
		r.editUnit("web.service", func(d *host.Detail) { d.Oneshot, d.Remains = oneshot, oneshot })
		r.convergeWithPIDs(pids, "restart web", false)
	}
}

// activatedOnStart is a service manager in which a socket's client wins the race to start a unit: the unit looks stopped until the
// agent tries to start it, but a closer inspection already finds it running.
type activatedOnStart struct {
	*hosttest.Units
	started bool
}

func (a *activatedOnStart) Unit(ctx context.Context, name string) (host.Unit, error) {
	unit, err := a.Units.Unit(ctx, name)
	if !a.started {
		unit.Active, unit.Sub = "inactive", "dead"
	}
	return unit, err
}

func (a *activatedOnStart) Start(context.Context, string) error {
	a.started = true
	return nil
}

func TestProcessThatSystemdJustStartedIsNoSurvivor(t *testing.T) {
	r := dueForRestart(t)
	r.host.Units = &activatedOnStart{Units: r.units}
	r.expectSuccess("")
	r.expectSuccess("") // No restart is owed.
}
