package confirm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// Port is the agent's own port, used to test that the machine is reachable at all.
	Port = port.Greeting
	// Watchdog is the systemd unit, without suffix, that undoes a change after watchdogAfter. That is longer than applyTimeout and
	// confirmTimeout together.
	Watchdog       = "provisionr-undo"
	watchdogAfter  = 90 * time.Second
	applyTimeout   = 40 * time.Second
	confirmTimeout = 30 * time.Second
	// attemptTimeout limits one probe, and retryDelay is the time between probes.
	attemptTimeout = 12 * time.Second
	retryDelay     = time.Second
	// undoTimeout bounds an undo by the agent itself; the watchdog has its own.
	undoTimeout = 2 * time.Minute
)

// Dialer asks a server, over a new connection, which ports of this machine are reachable.
type Dialer interface {
	Confirm(ctx context.Context, ports []uint32) ([]*agentv1.Reach, error)
}

// Timers run a command later, even if this process has died.
type Timers interface {
	// Arm runs the command after a time. A timer of the same name is replaced.
	Arm(ctx context.Context, name string, after time.Duration, command []string) error
	// Disarm cancels a timer. A missing timer is not an error.
	Disarm(ctx context.Context, name string) error
}

// Config of a Confirmer. All fields but Listening and Within are required.
type Config struct {
	Host   *host.Host
	Dialer Dialer
	Timers Timers
	// Linked reports whether the agent has a session with a server.
	Linked func() bool
	// Listening waits until the agent's own port is open. Default: no wait.
	Listening func(context.Context)
	// MachineID is the greeting expected on the agent's own port.
	MachineID string
	// Within bounds the wait for confirmation. Default and maximum: 30 s.
	Within time.Duration
	// Undo is the command line that runs [Undo].
	Undo   []string
	Logger *slog.Logger
}

// Confirmer applies changes that could make the machine unreachable, such as firewall rules. It saves an undo record, applies the
// change, and asks a server to probe the machine's ports. If ports that were reachable before are not any more, it rolls the change
// back. The caller must apply only one change at a time.
type Confirmer struct {
	Config
	records records
}

// New returns a Confirmer.
func New(c Config) (*Confirmer, error) {
	if c.Host == nil || c.Dialer == nil || c.Timers == nil || c.Linked == nil || len(c.Undo) == 0 || c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot make confirmer: a required field is missing")
	}
	if c.Listening == nil {
		c.Listening = func(context.Context) {}
	}
	if c.Within <= 0 || c.Within > confirmTimeout {
		c.Within = confirmTimeout
	}
	return &Confirmer{Config: c, records: records{c.Host}}, nil
}

// Apply applies r, which must have a guard, and rolls it back unless the machine is still reachable afterwards. It returns nil if the
// change is in effect and confirmed. It returns an error without trying the change if that needs a confirmation and no server is reachable,
// or if the same configuration was rolled back recently.
func (c *Confirmer) Apply(ctx context.Context, r converge.Resource) error {
	guard := r.Traits().Guard()
	undoErr := c.undoPending(ctx)
	v, err := c.records.readDecisions()
	if err != nil {
		return err
	}
	// A configuration that was confirmed before needs no new confirmation, unless it opens a port: that port may have been blocked
	// since.
	if v.Confirmed[r.Name()] == guard.Fingerprint && guard.Fingerprint != "" && guard.Opens == 0 {
		return r.Apply(ctx)
	}
	if undoErr != nil {
		// A new undo record would replace the pending one, and would restore a half-changed machine.
		return undoErr
	}
	// The same configuration was rolled back recently, so do not try it again yet.
	if rejection := v.Rejected[r.Name()]; rejection.Fingerprint == guard.Fingerprint && rejection.inForce() {
		return rolledBack(rejection.Why, rejection.Until)
	}
	if !c.Linked() {
		return notConnected()
	}
	c.Listening(ctx)
	before, err := c.probePorts(ctx, guard.Inbound)
	if err != nil {
		return fmt.Errorf("%w: %w", notConnected(), err)
	}
	p, err := c.arm(ctx, r, guard)
	if err != nil {
		return err
	}
	changing, cancel := context.WithTimeoutCause(ctx, applyTimeout, fmt.Errorf("the change is not made within %s", applyTimeout))
	err = r.Apply(changing)
	if err != nil && changing.Err() != nil {
		err = fmt.Errorf("%w: %w", context.Cause(changing), err)
	}
	cancel()
	if err != nil {
		// A partial change can also lock the machine out. The runner decides whether to retry.
		return errors.Join(err, c.abort(ctx, p, nil))
	}
	if missing := c.awaitReachable(ctx, c.requiredPorts(guard, before), guard.Inbound); missing != "" {
		rejection := &Rejected{Fingerprint: p.Fingerprint, Why: missing, Until: time.Now().Add(rejectedFor)}
		// The wait was cancelled, which does not show that the change is bad, so record a different reason and retry time.
		if ctx.Err() != nil {
			missing = interruptedReason
			rejection.Why, rejection.Until = missing, time.Now().Add(interruptedFor)
		}
		c.Logger.Error("change rolled back", "resource", p.Resource, "reason", missing)
		return errors.Join(rolledBack(missing, rejection.Until), c.abort(ctx, p, rejection))
	}
	if err := c.markConfirmed(ctx, p); err != nil {
		return errors.Join(err, c.abort(ctx, p, nil))
	}
	return nil
}

// undoPending undoes a change that is still pending, for example because an earlier undo failed.
func (c *Confirmer) undoPending(ctx context.Context) error {
	p, err := undo(ctx, c.Host, "the change could not be undone at once", rejectedFor)
	if p != nil && err == nil {
		c.Logger.Warn("undid a change that was not confirmed", "resource", p.Resource)
		c.disarm(ctx)
	}
	return err
}

func rolledBack(why string, until time.Time) error {
	return errs.New(errs.Conflict, "rolled back: %s", why).
		WithHint("correct these settings in the pool; the same ones are not tried again before %s UTC", until.UTC().Format(time.DateTime))
}

func notConnected() error {
	return errs.New(errs.Unavailable, "waits for a server: an unconfirmed change is only made while connected")
}

// arm saves the undo record and starts the watchdog.
func (c *Confirmer) arm(ctx context.Context, r converge.Resource, guard converge.Guard) (*Pending, error) {
	undo, err := guard.Undo(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot find out how to undo the change: %w", err)
	}
	p := &Pending{Resource: r.Name(), Fingerprint: guard.Fingerprint, Began: time.Now(), Undo: undo}
	release, err := c.records.lock()
	if err != nil {
		return nil, err
	}
	defer release()
	if err := c.records.forget(p); err != nil {
		return nil, err
	}
	if err := c.records.write(undoPath, p); err != nil {
		return nil, err
	}
	if err := c.Timers.Arm(ctx, Watchdog, watchdogAfter, c.Undo); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot arm the watchdog: %w", err), c.Host.Remove(undoPath))
	}
	return p, nil
}

// markConfirmed records the confirmation. It fails if the watchdog has already undone the change.
func (c *Confirmer) markConfirmed(ctx context.Context, p *Pending) error {
	release, err := c.records.lock()
	if err != nil {
		return err
	}
	defer release()
	if now, err := c.records.pending(); err != nil || now == nil || now.Fingerprint != p.Fingerprint {
		return errors.Join(errs.New(errs.Conflict, "rolled back: not confirmed within %s", watchdogAfter), err)
	}
	if err := c.records.recordDecision(p, nil); err != nil {
		return err
	}
	c.Logger.Info("change confirmed", "resource", p.Resource)
	c.disarm(ctx)
	return nil
}

// abort undoes the change, even while the agent is stopping. A nil rejection allows an immediate retry.
func (c *Confirmer) abort(ctx context.Context, p *Pending, rejection *Rejected) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	release, err := c.records.lock()
	if err != nil {
		return err
	}
	defer release()
	now, err := c.records.pending()
	if err != nil {
		return err
	}
	// Revert even if the watchdog already has: it may have fired while the change was still being applied.
	if err := revert(ctx, c.Host, p.Undo); err != nil {
		return fmt.Errorf("cannot undo, the watchdog will try: %w", err)
	}
	// No change is pending, so the watchdog has already dealt with the undo record.
	if now == nil {
		return nil
	}
	if rejection == nil {
		err = c.Host.Remove(undoPath)
	} else {
		err = c.records.recordDecision(p, rejection)
	}
	c.disarm(ctx)
	return err
}

// disarm stops the watchdog. A failure is harmless, because no change is pending.
func (c *Confirmer) disarm(ctx context.Context) {
	if err := c.Timers.Disarm(ctx, Watchdog); err != nil {
		c.Logger.Warn("cannot stop the watchdog, which will find nothing to do", "error", err)
	}
}

// probePorts returns the observers that currently reach each port.
func (c *Confirmer) probePorts(ctx context.Context, inbound []uint16) (map[uint16][]*agentv1.Reach, error) {
	ports := []uint32{Port}
	for _, p := range inbound {
		ports = append(ports, uint32(p))
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	list, err := c.Dialer.Confirm(ctx, ports)
	if err != nil {
		return nil, err
	}
	reached := make(map[uint16][]*agentv1.Reach)
	for _, one := range list {
		if port := uint16(one.GetPort()); c.isExpectedGreeting(one) {
			reached[port] = append(reached[port], one)
		}
	}
	return reached, nil
}

// isExpectedGreeting reports whether a probe got the expected first line: the machine's ID on the agent's port, and an SSH banner
// elsewhere.
func (c *Confirmer) isExpectedGreeting(r *agentv1.Reach) bool {
	switch {
	case r.GetError() != "":
		return false
	case r.Port == Port:
		return strings.TrimSpace(r.Greeting) == c.MachineID
	}
	return strings.HasPrefix(r.Greeting, "SSH-")
}

// requiredPorts returns the ports that must be reachable after the change, each with an earlier successful probe. It ignores probes
// from sources that the change blocks on purpose. A newly opened SSH port is required if any other SSH port is.
func (c *Confirmer) requiredPorts(guard converge.Guard, before map[uint16][]*agentv1.Reach) map[uint16]*agentv1.Reach {
	required := make(map[uint16]*agentv1.Reach)
	for port, list := range before {
		for _, one := range list {
			// Skip a source that the new rules block on purpose. The agent's own port must stay reachable whatever the rules are.
			if source, err := netip.ParseAddr(one.Address); guard.Admits != nil && port != Port && err == nil && !guard.Admits(port, source.Unmap()) {
				continue
			}
			required[port] = one
			if guard.Opens != 0 && port != Port {
				required[guard.Opens] = one
			}
		}
	}
	return required
}

// awaitReachable probes over new connections until all required ports are reachable. It returns "", or on timeout the reason.
func (c *Confirmer) awaitReachable(ctx context.Context, required map[uint16]*agentv1.Reach, inbound []uint16) string {
	ctx, cancel := context.WithTimeout(ctx, c.Within)
	defer cancel()
	for {
		missing := c.unreachable(ctx, required, inbound)
		if missing == "" || !times.Sleep(ctx, retryDelay) {
			return missing
		}
	}
}

// unreachable probes once. It describes the lowest required port that is not reachable, or returns "".
func (c *Confirmer) unreachable(ctx context.Context, required map[uint16]*agentv1.Reach, inbound []uint16) string {
	now, err := c.probePorts(ctx, inbound)
	if err != nil {
		return "no server could be reached: " + err.Error()
	}
	for _, port := range slices.Sorted(maps.Keys(required)) {
		switch by := required[port]; {
		// The port is reachable.
		case len(now[port]) > 0:
		case by.Port == uint32(port):
			return fmt.Sprintf("port %d could not be reached, which %s at %s did before", port, by.Observer, by.Address)
		// The port is newly opened, so the earlier probe was of another SSH port.
		default:
			return fmt.Sprintf("port %d could not be reached, although %s at %s reaches port %d", port, by.Observer, by.Address, by.Port)
		}
	}
	return ""
}

// Status is the state of confirmations, as shown to operators.
type Status struct {
	// Pending is the resource whose change waits to be confirmed.
	Pending   string              `json:"pending,omitempty"`
	Confirmed []string            `json:"confirmed,omitempty"`
	Rejected  map[string]Rejected `json:"rejected,omitempty"`
}

// ReadStatus reads the status from a host's records.
func ReadStatus(h *host.Host) (s Status) {
	r := records{h}
	if p, err := r.pending(); err == nil && p != nil {
		s.Pending = p.Resource
	}
	if v, err := r.readDecisions(); err == nil {
		s.Confirmed, s.Rejected = slices.Sorted(maps.Keys(v.Confirmed)), v.Rejected
	}
	return s
}
