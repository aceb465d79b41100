package ntp

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// noChronyPath exists if the machine had no chrony when its agent first started. On Debian and Ubuntu, installing chrony removes
	// the machine's own time daemon, but not that one's configuration.
	noChronyPath = conffile.StateDir + "/had-no-chrony"
	formerPath   = "/etc/chrony/conf.d/former-servers.conf"
)

func noteDaemon(cached *desired.State, h *host.Host) error {
	if cached != nil || conffile.Exists(h, debianChrony.mainPath) {
		return nil
	}
	return conffile.Apply(h, &conffile.File{Path: noChronyPath})
}

// leave gives each daemon its own sources back.
func leave(ctx context.Context, _ *desired.State, h *host.Host) (note string, err error) {
	for _, d := range []daemon{debianChrony, fedoraChrony, timesyncd} {
		files, err := unmanaged(h, d)
		if err != nil {
			return "", err
		}
		if d == debianChrony && conffile.Exists(h, noChronyPath) && conffile.Exists(h, d.mainPath) {
			note = "chrony was installed for the cluster, and goes on keeping the time"
			if former := formerSources(h); former != nil {
				files = append(files, conffile.File{Path: formerPath, Content: former})
				note += ", from the machine's former time servers in " + formerPath
			}
		}
		err = conffile.NewSet(h, "leave-"+d.unit, files...).Apply(func() error {
			if err := h.Units.DaemonReload(ctx); err != nil {
				return err
			}
			if u, err := h.Units.Unit(ctx, d.unit); err != nil || !u.Runs() && u.File != "enabled" {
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

// unmanaged returns a daemon's files without the agent's settings.
func unmanaged(h *host.Host, d daemon) ([]conffile.File, error) {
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

// formerSources returns the servers that timesyncd.conf(5) and ntp.conf(5) name, as lines for chrony. Unreadable files name none.
func formerSources(h *host.Host) (lines []byte) {
	paths := []string{"/etc/ntp.conf", "/etc/ntpsec/ntp.conf", "/etc/systemd/timesyncd.conf"}
	dir := path.Dir(timesyncd.ownPath)
	names, _ := conffile.List(h, dir, "*.conf")
	for _, name := range names {
		if name != path.Base(timesyncd.ownPath) {
			paths = append(paths, dir+"/"+name)
		}
	}
	for _, name := range paths {
		conf, _ := conffile.Read(h, name, maxMain)
		for line := range strings.Lines(string(conf)) {
			switch f := strings.Fields(strings.Replace(line, "=", " ", 1)); {
			case len(f) < 2, strings.HasPrefix(f[1], "127.127."): // ntpd's address of a reference clock
			case f[0] == "server", f[0] == "pool":
				lines = fmt.Appendf(lines, "%s %s iburst prefer\n", f[0], f[1])
			case f[0] == "NTP":
				for _, server := range f[1:] {
					lines = fmt.Appendf(lines, "server %s iburst prefer\n", server)
				}
			}
		}
	}
	return lines
}
