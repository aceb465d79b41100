package agent

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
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
	if parts.Versions != nil {
		_, f.PackagesDigest = parts.Versions.Get()
	}
	if job := a.backups(); job != nil {
		f.Backup = job.Report()
	}
	a.reporter.setFacts(f, force)
}

// refreshVersions reports the digest of the packages if it has changed. It is called before a run's result is reported, so that a
// machine is never up to date with the digest of an earlier generation.
func (a *Agent) refreshVersions(s *desired.State) {
	versions := a.config.Parts.Versions
	if versions == nil || s == nil {
		return
	}
	_, before := versions.Get()
	if err := versions.Refresh(context.Background(), s, a.config.Host); err != nil {
		a.config.Logger.Warn("cannot read the versions of the packages", "error", err)
	}
	if _, after := versions.Get(); after != before {
		a.reportFacts(false)
	}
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
