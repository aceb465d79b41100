package reconcile_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// pinnedWithCPUs pins the package app to version 1 and sets the number of CPUs. Changing that number requires replacing the machines.
func pinnedWithCPUs(cpus uint32) func(*provisionrv1.PoolSpec) {
	return func(s *provisionrv1.PoolSpec) {
		s.Packages, s.Hardware = []*provisionrv1.Package{{Name: "app", Version: "1"}}, &provisionrv1.Hardware{Cpus: cpus}
	}
}

// No machine is replaced while its agent reports that a package cannot be installed, nor while the check then fails. The rollout
// continues once the package is available.
func TestRolloutWaitsUntilPackagesAreOnOffer(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Keep(ctx, nil)
		w.Pool("web", 2, pinnedWithCPUs(1))
		w.Until("two machines are ready", w.Ready("web", 2))
		w.SetInstallObstacle("app 1 is gone", nil)
		w.Pool("web", 2, pinnedWithCPUs(2))
		time.Sleep(10 * time.Minute)
		w.SetInstallObstacle("", errors.New("the repository is down"))
		time.Sleep(10 * time.Minute)
		warnings, wait := w.Read().MachineNamed("web-1").GetStatus().GetWarnings(), w.Read().Pool("web").GetRollout().GetWait()
		if w.events("MachineTerminating") > 0 || len(warnings) != 1 || !strings.Contains(wait.GetMessage(), "app 1 is gone") {
			t.Fatalf("web-1 has the warnings %v, and the rollout waits for %v:\n%s", warnings, wait, w.Describe())
		}
		w.SetInstallObstacle("", nil)
		w.Until("both are replaced", func(s *state.Snapshot) bool { return w.events("MachineGone") == 2 && w.Ready("web", 2)(s) })
		if w.events("RolloutHalted") > 0 {
			t.Errorf("the wait halted the rollout:\n%s", w.Describe())
		}
	})
}

// If the check fails and no earlier check found a problem, as with an old agent, the replacement goes ahead.
func TestAgentThatCannotCheckPackagesBlocksNothing(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Keep(ctx, nil)
		w.Pool("web", 1, pinnedWithCPUs(1))
		w.Until("the machine is ready", w.Ready("web", 1))
		w.SetInstallObstacle("", errors.New("this agent does not support the request"))
		w.Pool("web", 1, pinnedWithCPUs(2))
		w.Until("it is replaced", func(*state.Snapshot) bool { return w.events("MachineGone") == 1 })
	})
}
