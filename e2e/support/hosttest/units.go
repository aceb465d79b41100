package hosttest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// Units is an in-memory fake of systemd that implements host.Units. The zero value has no units.
type Units struct {
	mu    sync.Mutex
	units map[string]host.Detail
	runs  int
	fails map[string]error
	log   []string
}

// Set creates or replaces a unit.
func (u *Units) Set(name string, unit host.Unit) { u.SetDetail(name, host.Detail{Unit: unit}) }

// SetDetail is like Set, but also sets the details that Inspect returns.
func (u *Units) SetDetail(name string, unit host.Detail) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.units == nil {
		u.units = make(map[string]host.Detail)
	}
	u.units[name] = unit
}

// Fail makes an action, such as "start nginx.service" or "daemon-reload", return err. A nil err clears the failure.
func (u *Units) Fail(action string, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.fails == nil {
		u.fails = make(map[string]error)
	}
	u.fails[action] = err
}

// Log returns what was done, in order: "start NAME", "stop NAME", "restart NAME", "reload NAME", "reload-or-restart NAME",
// "enable NAME", "disable NAME", "mask NAME", "unmask NAME", "daemon-reload".
func (u *Units) Log() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.log)
}

// Unit implements host.Units.
func (u *Units) Unit(ctx context.Context, name string) (host.Unit, error) {
	d, err := u.Inspect(ctx, name)
	return d.Unit, err
}

// Inspect implements host.Units.
func (u *Units) Inspect(_ context.Context, name string) (host.Detail, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err := u.fails["unit "+name]; err != nil {
		return host.Detail{}, err
	}
	if unit, ok := u.units[name]; ok {
		return unit, nil
	}
	return host.Detail{Unit: host.Unit{Load: "not-found", Active: "inactive", Sub: "dead"}}, nil
}

// Start implements host.Units.
func (u *Units) Start(ctx context.Context, name string) error {
	return u.change("start", name, u.activate)
}

// Stop implements host.Units.
func (u *Units) Stop(_ context.Context, name string) error {
	return u.change("stop", name, func(unit *host.Detail) { unit.Active, unit.Sub = "inactive", "dead" })
}

// StopAlone implements host.Units. It is the same as Stop, because the fake never propagates a stop to other units.
func (u *Units) StopAlone(ctx context.Context, name string) error { return u.Stop(ctx, name) }

// Restart implements host.Units.
func (u *Units) Restart(_ context.Context, name string) error {
	return u.change("restart", name, u.activate)
}

// ResetFailed implements host.Units. These units have no start limit.
func (u *Units) ResetFailed(context.Context, string) {}

// Reload implements host.Units.
func (u *Units) Reload(_ context.Context, name string) error {
	return u.change("reload", name, func(*host.Detail) {})
}

// ReloadOrRestart implements host.Units.
func (u *Units) ReloadOrRestart(_ context.Context, name string) error {
	return u.change("reload-or-restart", name, u.activate)
}

// Enable implements host.Units.
func (u *Units) Enable(_ context.Context, name string) error {
	return u.change("enable", name, func(unit *host.Detail) { unit.File = "enabled" })
}

// Disable implements host.Units.
func (u *Units) Disable(_ context.Context, name string) error {
	return u.change("disable", name, func(unit *host.Detail) { unit.File = "disabled" })
}

// Mask implements host.Units.
func (u *Units) Mask(_ context.Context, name string) error {
	return u.change("mask", name, func(unit *host.Detail) { unit.Load, unit.File = "masked", "masked" })
}

// Unmask implements host.Units.
func (u *Units) Unmask(_ context.Context, name string) error {
	return u.change("unmask", name, func(unit *host.Detail) { unit.Load, unit.File = "loaded", "disabled" })
}

// DaemonReload implements host.Units.
func (u *Units) DaemonReload(context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.log = append(u.log, "daemon-reload")
	return u.fails["daemon-reload"]
}

func (u *Units) activate(unit *host.Detail) {
	u.runs++
	unit.Active, unit.Sub, unit.Result = "active", "running", "success"
	unit.Invocation = fmt.Sprint("run", u.runs)
	unit.Since = time.Now()
	unit.Restarts = 0
	unit.Exited = false
	unit.Populated = unit.Detached != ""
}

func (u *Units) change(action, name string, f func(*host.Detail)) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.log = append(u.log, action+" "+name)
	if err := u.fails[action+" "+name]; err != nil {
		return err
	}
	unit, ok := u.units[name]
	if !ok {
		return fmt.Errorf("cannot %s unit %s: not found", action, name)
	}
	f(&unit)
	u.units[name] = unit
	return nil
}
