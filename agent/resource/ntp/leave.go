package ntp

import (
	"bytes"
	"cmp"
	"context"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/formertime"
)

// formerPath receives the machine's original time servers if chrony stays installed after the machine leaves the cluster.
const formerPath = "/etc/chrony/conf.d/former-servers.conf"

// leave removes the agent's settings from every time daemon when the machine leaves its cluster. It restarts an affected daemon that is
// running or enabled.
func leave(ctx context.Context, _ *desired.State, h *host.Host) (note string, err error) {
	for _, d := range []daemon{debianChrony, fedoraChrony, timesyncd} {
		files, err := filesWithoutAgentSettings(h, d)
		if err != nil {
			return "", err
		}
		// The agent writes formertime.Path when it installs chrony, to record the previous time daemon and its servers. If chrony is
		// still installed, configure it with those servers.
		if d == debianChrony && conffile.Exists(h, formertime.Path) && conffile.Exists(h, "/usr/sbin/chronyd") {
			note = "chrony was installed for the cluster, and goes on keeping the time"
			if former := cmp.Or(formertime.Load(h).Sources, formertime.Sources(h, formertime.Packages)); former != "" {
				files = append(files, conffile.File{Path: formerPath, Content: []byte(former)})
				note += ", from the machine's former time servers in " + formerPath
			}
		}
		err = conffile.NewSet(h, "leave-"+d.unit, files...).Apply(func() error {
			if err := h.Units.DaemonReload(ctx); err != nil {
				return err
			}
			u, err := h.Units.Unit(ctx, d.unit)
			inUse := u.Runs() || u.File == "enabled"
			if err != nil || !inUse {
				return err
			}
			return h.Units.Restart(ctx, d.unit)
		})
		if err != nil {
			return "", err
		}
	}
	return note, nil
}

// filesWithoutAgentSettings returns a daemon's files without the agent's settings.
func filesWithoutAgentSettings(h *host.Host, d daemon) ([]conffile.File, error) {
	files := []conffile.File{{Path: d.ownPath, Absent: true}}
	if d == timesyncd {
		return files, nil
	}
	files = append(files, conffile.File{Path: d.dropInPath, Absent: true})
	now, err := conffile.ReadOptional(h, d.mainPath, maxMain)
	original := editMainConf(now, false, d.include, d.sources)
	if err != nil || bytes.Equal(original, now) {
		return files, err
	}
	main, err := conffile.Edited(h, d.mainPath, original)
	return append(files, main), err
}
