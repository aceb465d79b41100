package agent

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// diskPollInterval is how often disk usage is measured. Measuring after each convergence run would not be enough, because a run may
// take minutes and fill a disk in that time.
const diskPollInterval = 30 * time.Second

// reportFacts collects the machine's facts, such as its disk usage and SSH port. It sends them to the servers if they have changed or
// force is set.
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
	if parts.Surveyor != nil {
		f.SurveyDigest = parts.Surveyor.Digest()
	}
	if job := a.backupJob(); job != nil {
		f.Backup = job.Report()
	}
	a.reporter.setFacts(f, force)
}

// refreshVersions rereads the installed package versions, and reports their digest if it has changed. It is called before a run's
// result is reported, so that the servers never see an up-to-date machine with the digest of an earlier generation.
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

// watchDisks periodically reports disk usage and flushes the cached desired state to disk, until ctx ends.
func (a *Agent) watchDisks(ctx context.Context) error {
	for tick := time.Tick(diskPollInterval); ; {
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
