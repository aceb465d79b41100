package hadoop

import (
	"context"
	"slices"
	"sync"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/hugepages"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Proofs are those of the profile, and those that verify.hadoopConfig adds to it.
var Proofs = []prove.Proof{
	{Name: agentv1.Proof_HADOOP_FQDN, Wanted: hasProfile, Judge: uniqueName},
	{Name: agentv1.Proof_HADOOP_ADDRESS, Wanted: hasProfile, Judge: privateAddress},
	{Name: agentv1.Proof_HADOOP_PTR, Wanted: hasProfile, Judge: onePointer},
	{Name: agentv1.Proof_HADOOP_GETENT, Wanted: hasProfile, Judge: agreement},
	{Name: agentv1.Proof_HADOOP_LOOPBACK, Wanted: hasProfile, Judge: neverLoopback},
	{Name: agentv1.Proof_HADOOP_CLOCK, Wanted: hasProfile, Judge: clock, Patient: true},
	ofInstallation(agentv1.Proof_HADOOP_JAVA, javaName),
	ofInstallation(agentv1.Proof_HADOOP_NAMENODE, nameNodeView),
	ofInstallation(agentv1.Proof_HADOOP_LIMITS, daemonLimits),
	ofInstallation(agentv1.Proof_HADOOP_DISK, yarnDisks),
	ofInstallation(agentv1.Proof_HADOOP_PORTS, portsReachable),
	ofInstallation(agentv1.Proof_HADOOP_EXPOSURE, portsClosed),
	{Name: agentv1.Proof_HADOOP_HUGEPAGES, Wanted: hasKernel, Observe: hugePages},
	{Name: agentv1.Proof_HADOOP_SWAPPINESS, Wanted: hasKernel, Observe: swappiness},
}

func hasProfile(s *desired.State) bool { return slices.Contains(s.Pool.GetProfiles(), "hadoop") }

func hasConfig(s *desired.State) bool { return s.Pool.GetHadoopConfig() != "" }

// hasKernel leaves out containers, whose kernel is the host's.
func hasKernel(s *desired.State) bool { return hasConfig(s) && !s.Machine.GetSharedKernel() }

func agreement(ctx context.Context, p *prove.Round) prove.Verdict { return p.Agreement(ctx, p.State) }

func clock(ctx context.Context, p *prove.Round) prove.Verdict { return p.Clock(ctx, p.State) }

func hugePages(p *prove.Round) prove.Verdict {
	return hugepages.Observe(p, "set transparentHugePages: never; compaction stalls the daemons", "never", "madvise")
}

// ofInstallation returns a proof about Hadoop as it is found on the machine. The proofs of a round look for it once.
func ofInstallation(name agentv1.Proof_Name, judge func(context.Context, *prove.Round, *installation) prove.Verdict) prove.Proof {
	return prove.Proof{Name: name, Wanted: hasConfig, Patient: true, Judge: func(ctx context.Context, p *prove.Round) prove.Verdict {
		find, _ := p.Shared.LoadOrStore("hadoop", sync.OnceValues(func() (*installation, error) {
			ctx, cancel := context.WithTimeout(ctx, hadoopTimeout)
			defer cancel()
			return findHadoop(ctx, p)
		}))
		found, err := find.(func() (*installation, error))()
		if err != nil {
			return prove.Unprovable("Hadoop's configuration and daemons can be inspected", prove.FirstLine(err.Error()), "check verify.hadoopConfig")
		}
		ctx, cancel := context.WithTimeout(ctx, hadoopTimeout)
		defer cancel()
		return judge(ctx, p, found)
	}}
}
