package agent

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/confirm"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/resolver"
	"github.com/provisionr/provisionr/agent/upgrade"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// listenTimeout is how long a change waits for the confirmation port to open.
const listenTimeout = 5 * time.Second

// watchdogSlack is how long an upgrade's watchdog timer may be overdue before the agent rolls back by itself.
const watchdogSlack = 30 * time.Second

// upgradeResource is the resource name of an upgrade in reports.
const upgradeResource = "agent/upgrade"

// confirmer creates the component that rolls back a risky change, such as new firewall rules, unless the machine is confirmed to be
// reachable afterwards.
func (a *Agent) confirmer() (converge.Confirmer, error) {
	listening := func(ctx context.Context) {
		if a.config.Parts.Confirm == nil {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, listenTimeout)
		defer cancel()
		a.confirmListener.wait(ctx)
	}
	return confirm.New(confirm.Config{
		Host: a.config.Host, Dialer: a.link, Timers: a.config.Parts.Timers, Linked: a.link.Linked, Listening: listening,
		MachineID: a.identity.MachineID(), Within: a.config.Parts.ConfirmWithin, Undo: []string{upgrade.Program, "undo", "change"}, Logger: a.config.Logger,
	})
}

// runningExecutable returns the base name of the agent's executable, or "" if an upgrade did not install it.
func runningExecutable() string {
	path, err := os.Executable()
	if err != nil || filepath.Dir(path) != filepath.Dir(upgrade.Program) || path == upgrade.Program {
		return ""
	}
	return filepath.Base(path)
}

// undoUnconfirmed rolls back a change that the previous process left unconfirmed. It must precede the first run.
func (a *Agent) undoUnconfirmed(ctx context.Context) {
	if a.config.Parts.Timers == nil {
		return
	}
	undone, err := confirm.Recover(ctx, a.config.Host)
	if err != nil {
		a.config.Logger.Error("cannot undo a change that was not confirmed", "error", err)
		a.reporter.reportFailure(err)
	} else if undone != nil {
		a.config.Logger.Warn("undid a change that was not confirmed", "resource", undone.Resource)
		a.reporter.reportChange(&agentv1.ResourceChange{Resource: undone.Resource, At: timestamppb.Now(),
			Error: "rolled back: the agent ended before the change was confirmed"})
	}
}

// handleSessions runs until ctx ends. Whenever a session with a server starts, it retries failed resources and confirms a pending
// upgrade of the agent. It rolls the upgrade back if no session starts in time and the watchdog has not acted. It also reports an
// earlier rollback until the servers acknowledge it.
func (a *Agent) handleSessions(ctx context.Context) error {
	var overdue <-chan time.Time
	if a.upgrader != nil {
		// Reporting waits for the servers, and must not delay the confirmation of another upgrade.
		var reporting sync.WaitGroup
		defer reporting.Wait()
		reporting.Go(func() { a.reportFailedUpgrade(ctx) })
		if left, ok := a.upgrader.Left(); ok {
			overdue = time.After(left + watchdogSlack)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-overdue:
			if _, err := upgrade.Undo(ctx, a.config.Host, "it had no session with a server in time, and its watchdog was gone"); err != nil {
				a.config.Logger.Error("cannot roll back the upgrade", "error", err)
			}
			continue
		case <-a.sessionStarted:
		}
		// Resources may have failed for lack of a server.
		a.runner.Retry()
		if a.upgrader == nil {
			continue
		}
		if err := a.upgrader.Connected(ctx); err != nil {
			a.config.Logger.Error("cannot confirm the upgrade", "error", err)
		}
		if _, pending := a.upgrader.Left(); !pending {
			if err := resolver.UpgradeRelay(ctx, a.config.Host); err != nil {
				a.config.Logger.Error("cannot upgrade the name service", "error", err)
			}
		}
	}
}

// reportFailedUpgrade reports a rolled-back upgrade to the servers.
func (a *Agent) reportFailedUpgrade(ctx context.Context) {
	why, at := a.upgrader.Failed()
	if why == "" {
		return
	}
	a.config.Logger.Warn("the upgrade was rolled back", "reason", why)
	a.reporter.reportChange(&agentv1.ResourceChange{Resource: upgradeResource, At: timestamppb.New(at), Error: clip(why)})
	if a.outbox.Flush(ctx) != nil {
		return
	}
	if err := a.upgrader.ClearFailed(); err != nil {
		a.config.Logger.Warn("cannot forget the failed upgrade", "error", err)
	}
}

// Undo rolls back an unconfirmed "change" or "upgrade", or both if what is empty. With "boot", it rolls back an upgrade that a
// reboot interrupted. Watchdogs call it. It returns what was undone.
func Undo(ctx context.Context, h *host.Host, what string) (undone []string, err error) {
	switch what {
	case "", "change", "upgrade":
	case "boot":
		boot, err := bootID(*h)
		if err != nil {
			return nil, err
		}
		if rolledBack, err := upgrade.Booted(h, boot); rolledBack || err != nil {
			return []string{upgradeResource}, err
		}
		return nil, nil
	default:
		return nil, errs.New(errs.Invalid, "cannot undo %q: expected change, upgrade or boot", what)
	}
	if what != "upgrade" {
		p, err := confirm.Undo(ctx, h, "not confirmed in time: the agent is dead, hangs, or reaches no server")
		if p != nil {
			undone = append(undone, p.Resource)
		}
		if err != nil {
			return undone, err
		}
	}
	if what != "change" {
		rolledBack, err := upgrade.Undo(ctx, h, "it had no session with a server in time")
		if rolledBack {
			undone = append(undone, upgradeResource)
		}
		return undone, err
	}
	return undone, nil
}
