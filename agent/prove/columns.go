package prove

import (
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// repairs is the remedy for most differences: the agent repairs them itself.
const repairs = "the agent repairs it in its next run"

// commonProofs returns the proofs of every machine. whole is the context without [Timeout], which sshd may exceed.
func (p *Prover) commonProofs(whole context.Context, s *desired.State, run outcomes) []proof {
	m := s.Machine
	return []proof{
		{"os", func(context.Context) verdict { return p.os(m.GetOs()) }},
		{"packages", func(context.Context) verdict {
			return unlessFailing(run, "proxy", both(resources(run, "packages", "package"), p.packages(s)))
		}},
		{"files", func(context.Context) verdict { return both(resources(run, "files", "file"), p.files(s)) }},
		{"users", func(context.Context) verdict {
			return both(resources(run, "users", "user", "group", "account"), p.users(s))
		}},
		{"hostname", func(context.Context) verdict { return p.hostname(m.GetName(), run) }},
		{"dns.forward", func(ctx context.Context) verdict { return p.forward(ctx, s, m.GetFqdn(), m.GetAddress()) }},
		{"dns.reverse", func(ctx context.Context) verdict { return p.reverse(ctx, s, m.GetFqdn(), m.GetAddress()) }},
		{"resolver", func(ctx context.Context) verdict { return unlessFailing(run, "resolver", p.agreement(ctx, s)) }},
		{"clock", func(ctx context.Context) verdict { return unlessFailing(run, "ntp", p.clock(ctx, s)) }},
		{"firewall", func(ctx context.Context) verdict { return p.firewall(ctx, s, run) }},
		{"services", func(ctx context.Context) verdict { return p.services(ctx, s, run) }},
		{"ssh", func(context.Context) verdict {
			answers := both(p.ssh(whole, s), p.certified(s))
			return unlessFailing(run, "ssh", unlessFailing(run, "sshd", answers))
		}},
	}
}

// optionalProofs returns the proofs that depend on the pool's spec. server/reconcile has a matching list that decides readiness.
func (p *Prover) optionalProofs(s *desired.State, run outcomes) []proof {
	pool := s.Pool
	var list []proof
	add := func(wanted bool, assumption string, ask func(context.Context) verdict) {
		if wanted {
			list = append(list, proof{assumption, ask})
		}
	}
	// kind adds a proof that combines a resource's check with an independent observation.
	kind := func(wanted bool, assumption, resource string, look func() verdict) {
		add(wanted, assumption, func(context.Context) verdict { return both(resources(run, assumption, resource), look()) })
	}
	add(len(pool.GetRepositories()) > 0, "repositories", func(context.Context) verdict {
		return both(resources(run, "repositories", "repository", "archives"), p.repositories(pool.GetRepositories()))
	})
	kind(len(pool.GetDownloads()) > 0, "downloads", "download", func() verdict { return p.downloads(pool.GetDownloads()) })
	kind(len(pool.GetSysctl()) > 0, "sysctl", "sysctl", func() verdict { return p.sysctl(s) })
	kind(len(pool.GetModules()) > 0, "modules", "module", func() verdict { return p.modules(s) })
	kind(pool.GetTimezone() != "", "timezone", "timezone", func() verdict { return p.timezone(pool.GetTimezone()) })
	kind(pool.GetLocale() != "", "locale", "locale", func() verdict { return p.locale(pool.GetLocale()) })
	kind(pool.GetSwap() != nil, "swap", "swap", func() verdict { return p.swap(s) })
	kind(len(pool.GetFilesystems()) > 0, "filesystems", "filesystem", func() verdict { return p.filesystems(s) })
	kind(networking(pool), "network", "network", func() verdict { return p.network(s) })
	kind(s.Machine.GetVpn() != nil, "vpn", "vpn", func() verdict { return p.vpn(s) })
	kind(hasPolicy(pool.GetOsPolicy()), "ospolicy", "ospolicy", func() verdict { return p.osPolicy(s) })
	kind(pool.GetTransparentHugePages() != "", "hugepages", "hugepages", func() verdict { return p.hugePages(repairs, pool.GetTransparentHugePages()) })
	kind(s.HasStartup(), "startup", "startup", func() verdict { return nothing })
	add(pool.GetFirewall().GetEnabled() && len(pool.GetFirewall().GetEgress()) > 0, "firewall.egress", func(ctx context.Context) verdict {
		return p.egress(ctx, s, run)
	})
	return list
}

func networking(pool *agentv1.PoolComponent) bool {
	n := pool.GetNetworking()
	return n.GetMtu() > 0 || len(n.GetAddresses())+len(n.GetRoutes()) > 0
}

// hasPolicy ignores the reboot settings, which the servers implement.
func hasPolicy(o *agentv1.OsPolicy) bool {
	return o.GetUnattendedUpgrades() != "" || o.GetSelinux() != "" || o.GetApparmor() != ""
}

// both combines a resource's own check with an independent observation. Either can fail the proof. The observation alone proves it if the
// resource has not been checked yet.
func both(resource, seen verdict) verdict {
	switch {
	case resource.state == agentv1.ProofState_PROOF_STATE_FAILED, seen.expected == "":
		return resource
	case seen.state == agentv1.ProofState_PROOF_STATE_PROVEN && seen.found == "":
		seen.found = resource.found
	}
	return seen
}

// unlessFailing returns what was seen, unless a resource of the kind fails or differs in an audit. A wait for a turn does not count.
func unlessFailing(run outcomes, kind string, seen verdict) verdict {
	v := resources(run, kind+" settings", kind)
	if v.state != agentv1.ProofState_PROOF_STATE_FAILED {
		return seen
	}
	if last, err := run(); err == nil && !failing(last, kind) {
		return seen
	}
	return v
}

// failing reports whether a resource of the kind is left as it is for another reason than a turn, as after a failure or in an audit.
func failing(run *converge.Run, kind string) bool {
	return slices.ContainsFunc(run.Outcomes, func(o converge.Outcome) bool {
		return strings.HasPrefix(o.Resource, kind+"/") && o.Err != nil && !o.Waits()
	})
}

// blind is the verdict when the observation itself fails.
func blind(expected string, err error) verdict {
	return unprovable(expected, "cannot look: "+firstLine(err.Error()), "see dmesg on the machine, and the agent's log")
}

// noting adds to a proven verdict what an operator should know although the manifest allows it.
func (v verdict) noting(what string, names []string) verdict {
	if v.state == agentv1.ProofState_PROOF_STATE_PROVEN && len(names) > 0 {
		v.found += "; " + what + ": " + strings.Join(names, ", ")
	}
	return v
}

// nothing is the verdict when there is nothing to observe, so that the resource's check decides.
var nothing = verdict{}

// mismatch fails a proof with a list of problems, or proves it if the list is empty.
func mismatch(expected string, wrong []string, remedy string) verdict {
	if len(wrong) > 0 {
		return failed(expected, strings.Join(wrong, "; "), remedy)
	}
	return proven(expected, expected)
}

// sharedKernel is the verdict on a kernel setting in a container.
func sharedKernel(expected string) verdict {
	return unprovable(expected, "it belongs to the host's kernel, which this machine shares", "use provider qemu, where a machine has its own kernel")
}

// enforced changes the remedy when the agent is not allowed to repair.
func enforced(s *desired.State, list []proof) []proof {
	if !s.Pool.GetAudit() {
		return list
	}
	for i, q := range list {
		list[i].ask = func(ctx context.Context) verdict {
			v := q.ask(ctx)
			v.remedy = strings.ReplaceAll(v.remedy, repairs, "the pool is in audit mode: repair it by hand, or set mode: enforce")
			return v
		}
	}
	return list
}
