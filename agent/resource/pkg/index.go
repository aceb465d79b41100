package pkg

import (
	"context"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// manDBFlag is the file without which man-db's trigger does nothing (man-db's postinst).
	manDBFlag  = "/var/lib/man-db/auto-update"
	manDBSaved = conffile.StateDir + "/man-db-put-off"
	// indexAfter is when man-db's index is brought up to date after a transaction.
	indexAfter = "--on-active=180"
)

// deferManIndex stops the transaction from rebuilding man-db's index, which would be its slowest step. The returned function re-enables
// indexing and schedules it at idle priority. After a reboot, man-db's daily timer does it instead.
func (a *apt) deferManIndex() (func(context.Context) error, error) {
	present := conffile.Exists(a.host, manDBFlag)
	if !present && !conffile.Exists(a.host, manDBSaved) {
		return func(context.Context) error { return nil }, nil
	}
	// Write the marker first, so that the flag is restored after a crash.
	if err := conffile.Apply(a.host, &conffile.File{Path: manDBSaved}); err != nil {
		return nil, err
	}
	before := a.statusTime()
	if err := conffile.Remove(a.host, manDBFlag); err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		if err := conffile.Apply(a.host, &conffile.File{Path: manDBFlag}); err != nil {
			return err
		}
		if conffile.Exists(a.host, "/run/systemd/system") && a.statusTime() != before {
			// On failure, either a timer is already pending or the daily one does the work.
			_, _ = a.host.Commands.Run(ctx, host.Command{Path: "systemd-run", Args: []string{
				"--quiet", "--collect", "--unit=provisionr-man-db", indexAfter, "-p", "User=man", "-p", "Nice=19",
				"-p", "CPUSchedulingPolicy=idle", "-p", "IOSchedulingClass=idle", "/usr/bin/mandb", "-pq",
			}, Timeout: 20 * time.Second})
		}
		return conffile.Remove(a.host, manDBSaved)
	}, nil
}

// statusTime identifies a version of dpkg's status file.
func (a *apt) statusTime() syscall.Timespec {
	st, err := conffile.Stat(a.host, statusPath)
	if err != nil {
		return syscall.Timespec{}
	}
	return st.Ctim
}
