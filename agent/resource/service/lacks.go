package service

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/linux"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// adviseUnappliedSettings adds advice to v, the result of checking the pool's services, about settings that are not in effect and that
// the agent will not fix with a restart. It names the running units that started before a file that they depend on was written, such as
// /etc/localtime.
func adviseUnappliedSettings(ctx context.Context, p *prove.Round, v prove.Verdict) prove.Verdict {
	v = advisePendingRestarts(ctx, p, v)
	var stale []string
	for _, want := range p.State.Pool.GetServices() {
		for unit, d := range runningUnits(ctx, p.Host, want) {
			if files := writtenSince(p.Host, d.Since, inheritedSettingPaths(p.State.Pool)); len(files) > 0 {
				stale = append(stale, unit+" ("+strings.Join(files, ", ")+")")
			}
		}
	}
	slices.Sort(stale)
	return v.Advising("running without settings that were written since their start", slices.Compact(stale), restartInTurn(p, "UNIT"))
}

// advisePendingRestarts adds to v the services that were older than their files when the agent was upgraded.
func advisePendingRestarts(ctx context.Context, p *prove.Round, v prove.Verdict) prove.Verdict {
	files, _ := starts.OlderThanTheirFiles(ctx, p.Host) // The proof already reports an unresponsive systemd.
	for _, unit := range slices.Sorted(maps.Keys(files)) {
		v = v.Advising("restart pending, older than its files", []string{unit + " (" + text.Few(files[unit]) + ")"}, restartInTurn(p, unit))
	}
	return v
}

// restartInTurn says how to restart a unit on one of the pool's machines after the other.
func restartInTurn(p *prove.Round, unit string) string {
	return "run `provisionr workflow install rolling-restart`, then `provisionr workflow run rolling-restart -p pool=" +
		p.State.Machine.GetPool() + " -p service=" + unit + "`"
}

// inheritedSettingPaths returns the paths of the system-wide settings that every service inherits at its start. systemd's defaults
// include the proxy.
func inheritedSettingPaths(pool *agentv1.PoolComponent) []string {
	paths := []string{"/etc/systemd/system.conf.d"}
	if pool.GetLocale() != "" {
		paths = append(paths, "/etc/default/locale", "/etc/locale.conf")
	}
	if pool.GetTimezone() != "" {
		paths = append(paths, "/etc/localtime")
	}
	return paths
}

func writtenSince(h *host.Host, since time.Time, paths []string) []string {
	return slices.DeleteFunc(paths, func(path string) bool {
		st, err := conffile.Stat(h, path)
		return err != nil || !linux.Mtime(&st).After(since)
	})
}

// runningUnits returns the service and the units that it wraps, if they have processes. It ignores errors, because the proof already
// reports an unresponsive systemd.
func runningUnits(ctx context.Context, h *host.Host, want *agentv1.Service) map[string]host.Detail {
	if !want.Running || host.IsTemplate(want.Name) {
		return nil
	}
	whole, _ := h.Units.Inspect(ctx, want.Name)
	units := map[string]host.Detail{want.Name: whole}
	for _, part := range whole.Parts {
		units[part], _ = h.Units.Inspect(ctx, part)
	}
	maps.DeleteFunc(units, func(unit string, d host.Detail) bool {
		hasProcesses := d.Sub == "running" || d.Populated
		return !strings.HasSuffix(unit, ".service") || !hasProcesses
	})
	return units
}
