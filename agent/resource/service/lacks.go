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
	"github.com/provisionr/provisionr/internal/linux"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// adviseUnappliedSettings adds advice to v, the result of checking the pool's services, about settings that are not in effect and that
// the agent will not fix with a restart. It names the running units that started before a file that they depend on was written, such as
// /etc/localtime. It also names the units whose account has limits in limits.d, which systemd does not apply to services.
func adviseUnappliedSettings(ctx context.Context, p *prove.Round, v prove.Verdict) prove.Verdict {
	var stale, unlimited []string
	listed := map[string]bool{}
	for _, f := range p.State.Pool.GetFiles() {
		// A file that is only created if missing does not get its content from the manifest afterwards.
		listed[f.Path] = !f.IfMissing
	}
	for _, want := range p.State.Pool.GetServices() {
		for unit, d := range runningUnits(ctx, p.Host, want) {
			// Keep the unit's files that the manifest manages but that do not trigger a restart.
			read := slices.DeleteFunc(slices.Clone(d.Files), func(file string) bool {
				return !listed[file] || slices.Contains(want.RestartOn, file)
			})
			if files := writtenSince(p.Host, d.Since, append(read, inheritedSettingPaths(p.State.Pool)...)); len(files) > 0 {
				stale = append(stale, unit+" ("+strings.Join(files, ", ")+")")
			}
			hasLimits := listed["/etc/security/limits.d/provisionr-"+d.User+".conf"]
			if hasLimits && !strings.Contains(want.GetContent()+want.GetOverride(), "\nLimit") {
				unlimited = append(unlimited, unit)
			}
		}
	}
	slices.Sort(stale)
	slices.Sort(unlimited)
	const restart = "run `systemctl restart UNIT` on the machine, or name the pool's files in restartOn"
	return v.Advising("running without settings that were written since their start", slices.Compact(stale), restart).
		Advising("running without their account's limits", slices.Compact(unlimited), "give the unit an override with its User= line")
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
