package agent

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
)

// watched is what the watcher is set to: the resources' triggers, and the parts of listed units.
type watched struct {
	mu       sync.Mutex
	triggers []converge.Trigger
	parts    []string
}

// watch runs the watcher, if there is one, and the monitor of units that it feeds.
func (a *Agent) watch(ctx context.Context) error {
	if a.watcher == nil {
		return nil
	}
	monitored := make(chan error)
	go func() { monitored <- a.vitals.Run(ctx) }()
	return errors.Join(a.watcher.Run(ctx), <-monitored)
}

// watchResources replaces the resources' triggers.
func (a *Agent) watchResources(triggers []converge.Trigger) {
	a.watched.mu.Lock()
	defer a.watched.mu.Unlock()
	a.watched.triggers = triggers
	a.setWatcher()
}

// watchParts replaces the parts of listed units.
func (a *Agent) watchParts(parts []string) {
	a.watched.mu.Lock()
	defer a.watched.mu.Unlock()
	if slices.Equal(parts, a.watched.parts) {
		return
	}
	a.watched.parts = parts
	a.setWatcher()
	a.vitals.Touch(parts...) // they may have changed before they were watched
}

func (a *Agent) setWatcher() {
	if a.watcher == nil {
		return
	}
	all := slices.Clone(a.watched.triggers)
	for _, part := range a.watched.parts {
		all = append(all, converge.Trigger{Kind: converge.OnUnit, Name: part})
	}
	a.watcher.Set(all)
}

// touch passes the watcher's events on.
func (a *Agent) touch(triggers ...converge.Trigger) {
	a.runner.Touch(triggers...)
	for _, t := range triggers {
		if t.Kind == converge.OnUnit {
			a.vitals.Touch(t.Name)
		}
	}
}

// missed has everything looked at again, because events may have been lost.
func (a *Agent) missed() {
	a.runner.Missed()
	if s := a.state.Load(); s != nil {
		for _, want := range s.Pool.GetServices() {
			a.vitals.Touch(want.GetName())
		}
	}
}

// unitChanged reacts to a new judgement of a listed unit.
func (a *Agent) unitChanged(c vitals.Change) {
	a.watchParts(c.Parts)
	if c.Repair || c.Fails {
		a.runner.Touch(converge.Trigger{Kind: converge.OnUnit, Name: c.Unit})
	}
	// A person may have cured it, and the back-off of the last failed start would keep the machine out of service.
	if c.Recovered {
		a.runner.Retry()
	}
	if a.settling.shake(c.Shaky) {
		a.proofs.between(a.reporter.unsettled)
	}
	// A round follows when the started services have settled. One just before that could not count, and would delay it.
	if !c.Fails && !c.Recovered && time.Now().Before(a.settling.now().since) {
		return
	}
	// Proofs of a state that is half applied would fail for no reason, and a round follows its first run. Only bad news cannot wait.
	applied, s := a.proofs.applied.Load(), a.state.Load()
	if applied == nil || !c.Fails && !bytes.Equal(applied.Hash, s.Hash) {
		return
	}
	// Each stage of a restart in the machine's turn is a change. Whole rounds would slow the service's start, and one follows when it is steady.
	takesTurn := !s.Wait && len(interrupted(a.lastRun.Load())) > 0
	if takesTurn && c.Shaky && !c.Fails && !c.Recovered {
		a.proofs.requestChecks()
		return
	}
	a.proofs.requestRound()
}
