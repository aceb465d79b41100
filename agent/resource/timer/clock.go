package timer

import (
	"context"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/job"
	"github.com/provisionr/provisionr/internal/manifest/schedule"
)

// clockFile returns the path of a drop-in for a timer's unit. The file exists only if a daylight saving transition affects the
// schedule.
func clockFile(name string) string {
	return "/etc/systemd/system/" + job.Name(name).Timer() + ".d/clock-changes.conf"
}

// clockChanges returns the drop-in that adds the runs that systemd would skip at daylight saving transitions. The agent computes them
// because only the machine knows its time zone. They cover the current decade and two more years, so that the file seldom changes.
func (t *timer) clockChanges() (conffile.File, error) {
	file := conffile.File{Path: clockFile(t.want.Name), Absent: true}
	zone, err := t.host.Zone()
	if err != nil || zone == time.UTC {
		return file, err
	}
	decade := time.Date(time.Now().Year()/10*10, time.January, 1, 0, 0, 0, 0, zone)
	events, err := schedule.ClockChanges(t.want.Schedule, decade, decade.AddDate(12, 0, 0))
	file.Content, file.Absent = []byte("[Timer]\nOnCalendar="+strings.Join(events, "\nOnCalendar=")+"\n"), len(events) == 0
	return file, err
}

// applyAndReload writes a drop-in, and makes systemd read it.
func applyAndReload(ctx context.Context, h *host.Host, file *conffile.File) error {
	if diff, err := conffile.Check(h, file); err != nil || diff == "" {
		return err
	}
	if err := conffile.Apply(h, file); err != nil {
		return err
	}
	return h.Units.DaemonReload(ctx)
}
