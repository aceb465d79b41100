package agent

import (
	"context"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// disksEvery is the interval between looks at the disks. Runs cannot set it: one may take minutes, and fill a disk meanwhile.
const disksEvery = 30 * time.Second

// reportFacts reports the machine's facts if they have changed, or if force is set.
func (a *Agent) reportFacts(force bool) {
	parts := a.config.Parts
	if parts.Facts == nil {
		return
	}
	f := parts.Facts(a.config.Host)
	if parts.Filesystems != nil {
		var listed []*agentv1.Filesystem
		if s := a.state.Load(); s != nil {
			listed = s.Pool.GetFilesystems()
		}
		f.Filesystems = parts.Filesystems(a.config.Host, listed)
	}
	if s := a.state.Load(); s != nil && parts.SSHPort != nil {
		f.SshPort = parts.SSHPort(s, a.config.Host)
	}
	if job := a.backups(); job != nil {
		f.Backup = job.Report()
	}
	a.reporter.setFacts(f, force)
}

// watchDisks reports how full the disks are until ctx ends, and saves a desired state that is only in memory.
func (a *Agent) watchDisks(ctx context.Context) error {
	for tick := time.Tick(disksEvery); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		if a.config.Parts.Filesystems != nil {
			a.reportFacts(false)
		}
		a.saveCache()
	}
}

func (a *Agent) saveCache() {
	if err := a.cache.Flush(); err != nil {
		a.config.Logger.Warn("cannot save the desired state", "error", err)
	}
}
