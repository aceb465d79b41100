package agent

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/task"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// connectedPath exists once the resources of bootKinds have been set up in this boot.
const connectedPath = RunDir + "/connected"

// bootKinds are set up after a boot even in a hold: they do not survive it, and the machine would stay open or cut off.
var bootKinds = []string{"firewall", "vpn", "network", "resolver"}

// holding is the machine's hold. The zero value has none.
type holding struct {
	mu sync.Mutex
	// hold is in force until timer fires, or is nil.
	hold  *agentv1.Hold
	timer *time.Timer
	// lapsed is the run whose hold has run out although the servers have not lifted it.
	lapsed string
	// changed is closed when hold changes. It is made on demand.
	changed chan struct{}
}

// setHold puts the hold of a desired state into force, or ends the present one if that is nil.
func (a *Agent) setHold(hold *agentv1.Hold) {
	h := &a.holding
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.timer != nil {
		h.timer.Stop()
	}
	if hold.GetRun() != h.lapsed {
		h.lapsed = ""
	}
	left := time.Until(hold.GetUntil().AsTime().Add(a.identity.Skew()))
	if hold == nil || left <= 0 {
		h.lapsed = hold.GetRun()
		a.applyHold(nil)
		return
	}
	a.applyHold(hold)
	h.timer = time.AfterFunc(left, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.hold == hold {
			h.lapsed = hold.GetRun()
			a.applyHold(nil)
		}
	})
}

// applyHold tells the agent's parts of a hold, which may be nil. The caller holds the lock.
func (a *Agent) applyHold(hold *agentv1.Hold) {
	h := &a.holding
	switch {
	case hold == nil && h.hold == nil:
		return
	case hold == nil:
		a.config.Logger.Info("the hold has ended, and repairs resume")
	case h.hold == nil:
		a.config.Logger.Info("the machine is held, and nothing is repaired", "reason", hold.GetReason(), "until", hold.GetUntil().AsTime())
	}
	h.hold = hold
	a.vitals.Hold(hold != nil)
	a.runner.Suspend(hold != nil)
	a.status.held(hold)
	if h.changed != nil {
		close(h.changed)
		h.changed = nil
	}
}

// state returns whether a hold is in force, whether a run's has lapsed, and a channel that is closed at the next change.
func (h *holding) state() (held, lapsed bool, changed <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changed == nil {
		h.changed = make(chan struct{})
	}
	return h.hold != nil, h.lapsed != "", h.changed
}

// awaitHold returns nil once a task may start. Otherwise it returns the answer to give instead. The servers ask again until the
// task's time is up and then cancel it, so a hold that never comes makes it time out.
func (a *Agent) awaitHold(ctx context.Context, t *agentv1.Task) *agentv1.TaskResult {
	if !t.GetHeld() || t.GetCancel() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, t.GetWait().AsDuration())
	defer cancel()
	for {
		held, lapsed, changed := a.holding.state()
		switch {
		case lapsed:
			// The command may count on a service being stopped, so a person decides.
			return &agentv1.TaskResult{
				State: task.Unknown, Error: "not started: the run's hold ran out, so the agent may have undone what earlier commands did",
			}
		case held && a.runner.Idle(ctx) == nil:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &agentv1.TaskResult{State: task.Running}
		}
	}
}

func ofBootKind(resource string) bool {
	kind, _, _ := strings.Cut(resource, "/")
	return slices.Contains(bootKinds, kind)
}

// neededAtBoot reports whether a resource is applied in spite of a hold.
func (a *Agent) neededAtBoot(resource string) bool { return ofBootKind(resource) && !a.bootDone() }

func (a *Agent) bootDone() bool {
	_, err := a.config.Host.ReadFile(connectedPath)
	return err == nil
}

// recordBoot ends the exception of bootKinds once a run has set them up.
func (a *Agent) recordBoot(run *converge.Run) {
	unfinished := func(o converge.Outcome) bool { return ofBootKind(o.Resource) && o.Err != nil && !o.Deferred() }
	if a.bootDone() || slices.ContainsFunc(run.Outcomes, unfinished) {
		return
	}
	if err := a.config.Host.WriteFile(connectedPath, nil, host.Attributes{}); err != nil {
		a.config.Logger.Warn("cannot record that the machine is set up after its boot", "error", err)
	}
}
