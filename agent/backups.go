package agent

import (
	"context"
	"io"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/backup"
	"github.com/provisionr/provisionr/agent/resource/firewall"
)

// tendEvery is how soon the agent notices that a backup has ended or was killed.
const tendEvery = 10 * time.Second

// Backup carries out a verb of [backup.Usage] with the cached desired state.
func Backup(ctx context.Context, h *host.Host, out io.Writer, verb string, args ...string) error {
	s, err := cached(h)
	if err != nil {
		return err
	}
	job := backup.Job{Host: h, State: s, Out: out, Isolate: func(ctx context.Context) error { return firewall.Isolate(ctx, s, h) }}
	return job.Do(ctx, verb, args...)
}

// backups returns nil unless the machine is real and its pool has backups.
func (a *Agent) backups() *backup.Job {
	if s := a.state.Load(); s != nil && s.Pool.GetBackups() != nil && a.config.Host.Root == "/" {
		return &backup.Job{Host: a.config.Host, State: s, Out: io.Discard}
	}
	return nil
}

// tendBackups runs until ctx ends.
func (a *Agent) tendBackups(ctx context.Context) error {
	for tick := time.Tick(tendEvery); a.config.Host.Root == "/"; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		// The repository may need the pool's files.
		if job := a.backups(); job != nil && a.proofs.applied.Load() != nil {
			if err := job.Tend(ctx); err != nil {
				a.config.Logger.Warn("the backup has failed", "error", err)
			}
			if !a.reporter.hasBackup(job.Report()) {
				a.reportFacts(false)
			}
		}
	}
	return nil
}
