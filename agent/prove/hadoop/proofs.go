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

// Proofs verify that a machine is fit to run Hadoop. The first six apply to pools with the hadoop profile, and the rest to pools that
// set verify.hadoopConfig.
var Proofs = []prove.Proof{
	{Name: agentv1.Proof_HADOOP_FQDN, Wanted: hasProfile, Judge: uniqueName},
	{Name: agentv1.Proof_HADOOP_ADDRESS, Wanted: hasProfile, Judge: privateAddress},
	{Name: agentv1.Proof_HADOOP_PTR, Wanted: hasProfile, Judge: singlePTR},
	{Name: agentv1.Proof_HADOOP_GETENT, Wanted: hasProfile, Judge: agreement},
	{Name: agentv1.Proof_HADOOP_LOOPBACK, Wanted: hasProfile, Judge: neverLoopback},
	{Name: agentv1.Proof_HADOOP_CLOCK, Wanted: hasProfile, Judge: clock, Patient: true},
	installationProof(agentv1.Proof_HADOOP_JAVA, javaName),
	installationProof(agentv1.Proof_HADOOP_NAMENODE, nameNodeView),
	installationProof(agentv1.Proof_HADOOP_LIMITS, daemonLimits),
	installationProof(agentv1.Proof_HADOOP_DISK, yarnDisks),
	installationProof(agentv1.Proof_HADOOP_PORTS, portsReachable),
	installationProof(agentv1.Proof_HADOOP_EXPOSURE, portsClosed),
	{Name: agentv1.Proof_HADOOP_HUGEPAGES, Wanted: hasConfigAndOwnKernel, Observe: hugePages},
	{Name: agentv1.Proof_HADOOP_SWAPPINESS, Wanted: hasConfigAndOwnKernel, Observe: swappiness},
}

func hasProfile(s *desired.State) bool { return slices.Contains(s.Pool.GetProfiles(), "hadoop") }

func hasConfig(s *desired.State) bool { return s.Pool.GetHadoopConfig() != "" }

// hasConfigAndOwnKernel is like hasConfig, but false for containers, which share their host's kernel.
func hasConfigAndOwnKernel(s *desired.State) bool {
	return hasConfig(s) && !s.Machine.GetSharedKernel()
}

func agreement(ctx context.Context, p *prove.Round) prove.Verdict { return p.Agreement(ctx, p.State) }

func clock(ctx context.Context, p *prove.Round) prove.Verdict { return p.Clock(ctx, p.State) }

func hugePages(p *prove.Round) prove.Verdict {
	return hugepages.Observe(p, "set transparentHugePages: never; compaction stalls the daemons", "never", "madvise")
}

// installationProof returns a proof that passes the machine's Hadoop installation to judge. The installation is looked up once, and
// shared by all proofs of a round.
func installationProof(name agentv1.Proof_Name, judge func(context.Context, *prove.Round, *installation) prove.Verdict) prove.Proof {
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
