package starts

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/shipped"
)

// transactionsPath stores, for each unit, the time of the last dpkg transaction that does not require restarting the unit.
const transactionsPath = conffile.StateDir + "/started-after.json"

// Code detects whether a running service uses code that has been replaced on disk, such as by a package upgrade. It is safe for
// concurrent use.
type Code struct {
	host *host.Host
	unit string
	// downloads are the paths of the pool's downloads.
	downloads []string

	mu sync.Mutex
	// harmless is the time of a transaction that is known not to affect the unit, which makes most checks cheap.
	harmless time.Time
	// scanned is when all of the unit's processes were last found to be current, and scannedFor the last installation before that.
	scanned, scannedFor time.Time
}

// CodeOf returns the Code of a unit.
func CodeOf(h *host.Host, unit string, downloads []string) *Code {
	return &Code{host: h, unit: unit, downloads: downloads}
}

func (c *Code) transactions() (map[string]time.Time, error) {
	all := make(map[string]time.Time)
	err := conffile.LoadJSON(c.host, transactionsPath, maxStarts, &all)
	return all, err
}

// Baseline makes Replaced ignore the dpkg transactions from before the agent first watched the unit, so that upgrading the agent
// restarts nothing.
func (c *Code) Baseline() error {
	if all, err := c.transactions(); err != nil || !all[c.unit].IsZero() {
		return err
	}
	return c.Started()
}

// Started records that the unit runs the currently installed packages, so that a later adjustment of the clock causes no restart.
func (c *Code) Started() error {
	all, err := c.transactions()
	last := shipped.Changed(c.host)
	if err != nil || all[c.unit].Equal(last) {
		return err
	}
	all[c.unit] = last
	return conffile.SaveJSON(c.host, transactionsPath, all)
}

// Replaced returns a file that any process of the unit runs or depends on, and that has been replaced since the unit started, or "". It
// does not matter who started the unit, so the agent does not restart it again after a package's own script has.
func (c *Code) Replaced(ctx context.Context, u host.Unit) (string, error) {
	if file, err := Replaced(c.host, u.MainPID); err != nil || file != "" || !u.Runs() {
		return file, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if file, err := c.replacedInChildren(ctx); err != nil || file != "" {
		return file, err
	}
	last := shipped.Changed(c.host)
	if last.Equal(c.harmless) {
		return "", nil
	}
	upgraded, upgradeErr := upgradeTime(c.host)
	all, err := c.transactions()
	if err := errors.Join(upgradeErr, err); err != nil || all[c.unit].IsZero() {
		return "", err
	}
	if since := latest(all[c.unit], upgraded); last.After(since) {
		if file, err := c.upgradedAfter(ctx, u, since); err != nil || file != "" {
			return file, err
		}
	}
	c.harmless = last
	return "", nil
}

// upgradedAfter returns a file that the unit needs and that was upgraded after the given time, or "". For a wrapper unit without a main
// process, it also checks the units that it wraps.
func (c *Code) upgradedAfter(ctx context.Context, u host.Unit, after time.Time) (string, error) {
	units := []string{c.unit}
	if u.MainPID == 0 {
		d, err := c.host.Units.Inspect(ctx, c.unit)
		if err != nil {
			return "", err
		}
		units = append(units, wantedParts(d)...)
	}
	for _, unit := range units {
		if found, err := findUpgrade(ctx, c.host, unit, after); err != nil || found.needed != "" {
			return found.needed, err
		}
	}
	return "", nil
}
