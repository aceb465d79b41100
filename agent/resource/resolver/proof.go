package resolver

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/internal/port"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// askTimeout bounds the questions to the machine's name servers, of which some follow from the answers to others.
const askTimeout = 2 * prove.Timeout

// proof is the proof "resolver".
var proof = prove.Proof{Name: agentv1.Proof_RESOLVER, Covers: []string{"resolver"}, Waits: true, Judge: judge, Patient: true}

// judge proves that programs resolve the cluster's names as DNS does, and that the machine's name servers and domains work. The latter
// depend on hosts outside the cluster, so a fault there is only a warning: it takes no machine out of service, and halts no rollout.
func judge(ctx context.Context, p *prove.Round) prove.Verdict {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var outside prove.Verdict
	var both sync.WaitGroup
	both.Go(func() { outside = judgeOutside(ctx, p) })
	brief, cancelBrief := context.WithTimeout(ctx, prove.Timeout)
	defer cancelBrief()
	inside := p.UnlessFailing("resolver", p.Agreement(brief, p.State))
	both.Wait()
	switch {
	case inside.State != agentv1.ProofState_PROOF_STATE_PROVEN:
		return inside
	case outside.State != agentv1.ProofState_PROOF_STATE_PROVEN:
		return outside
	}
	inside.Found += outside.Found
	return inside
}

const (
	expectedOutside = "each name server answers, and each domain leads to one that knows it"
	serversRemedy   = "repair the server, or remove it from the machine's settings; `resolvectl status` or /etc/resolv.conf shows them"
)

// judgeOutside asks each name server, and then each domain. If all is well, the finding is a suffix for that of the whole proof.
func judgeOutside(ctx context.Context, p *prove.Round) prove.Verdict {
	c := (&resolver{host: p.Host, state: p.State}).readConfiguration()
	if len(c.ignored) > 0 {
		return warning(p, c.ignored, "another file or program overrides the setting, or systemd-resolved has not been restarted since")
	}
	// A resolver has the root zone's servers in its cache.
	responses := askAll(ctx, p, c.servers, ".", prove.TypeNS)
	switch silent := serversWith(c.servers, responses, prove.NoResponse); {
	case len(silent) == 0:
	case len(silent) == len(c.servers): // The network may be isolated on purpose.
		return prove.Unprovable(expectedOutside, "no name server for outside names answers: "+strings.Join(silent, ", "), serversRemedy)
	default:
		return warning(p, []string{"no answer from the name server " + strings.Join(silent, ", ")}, serversRemedy)
	}
	// With peers, their names show that the cluster's domain leads to the stub. The machine's own name may come from /etc/hosts.
	if own := p.State.Machine.GetDomain(); c.entry != "" && len(prove.Sample(p.State)) == 0 && enclosing(p.State.Machine.GetZones(), own) != "" {
		if p.Ask(ctx, c.entry, own, prove.TypeSOA) != prove.Known && bypasses(ctx, p, c.entry, p.Stub, own) {
			return warning(p, []string{"programs do not ask the cluster for " + own}, "another file or program overrides the agent's setting: remove it")
		}
	}
	faults, doubts, knowers := make([]string, len(c.domains)), make([]string, len(c.domains)), make([][]string, len(c.domains))
	prove.InParallel(len(c.domains), func(i int) { faults[i], doubts[i], knowers[i] = c.askDomain(ctx, p, c.domains[i]) })
	if faults = subtract(faults, []string{""}); len(faults) > 0 {
		return warning(p, faults, "put the server that knows the domain first, give the domain a link of its own, or remove it")
	}
	// A server that resolves nothing, beside one that does, may exist for a domain that no setting names.
	if useless := subtract(serversWith(c.servers, responses, prove.Declined), slices.Concat(knowers...)); slices.Contains(responses, prove.Known) {
		for _, server := range useless {
			doubts = append(doubts, "the name server "+server+" answers only with errors")
		}
	}
	if doubts = subtract(doubts, []string{""}); len(doubts) > 0 {
		return prove.Unprovable(expectedOutside, strings.Join(doubts, "; "), "look up a name that should exist there, or remove the setting")
	}
	return prove.Proven(expectedOutside, "").Noting("name servers asked", serversWith(c.servers, responses, responses...)).Noting("domains asked", c.domains)
}

// askDomain asks for a domain as programs do, and at each server. It returns what is wrong or what is doubtful, and the servers that know it.
func (c configuration) askDomain(ctx context.Context, p *prove.Round, domain string) (fault, doubt string, knowers []string) {
	if enclosing(p.State.Machine.GetZones(), domain) != "" {
		return "", "", nil // The cluster answers, and dns.forward proves that.
	}
	var direct []prove.Response
	var both sync.WaitGroup
	both.Go(func() { direct = askAll(ctx, p, c.servers, domain, prove.TypeSOA) })
	got := p.Ask(ctx, c.entry, domain, prove.TypeSOA)
	both.Wait()
	knowers = serversWith(c.servers, direct, prove.Known)
	switch at, wished := slices.Index(direct, prove.Known), slices.Contains(c.wished, domain); {
	case got == prove.Known:
	case at >= 0:
		if bypasses(ctx, p, c.entry, c.servers[at].String(), domain) {
			fault = fmt.Sprintf("the name server %s knows the domain %s, but the queries of programs do not reach it", knowers[0], domain)
		}
	case got != prove.Unknown && wished:
		fault = "no name server answers for the domain " + domain
	case got != prove.Unknown:
		doubt = "no name server answers for the domain " + domain
	// Networks often hand out a domain that does not exist, which does no harm.
	case wished:
		doubt = "no name server knows the domain " + domain
	}
	return fault, doubt, knowers
}

// bypasses confirms that a server knows a domain and that programs, which ask entry, do not. A first answer may only have been slow.
func bypasses(ctx context.Context, p *prove.Round, entry, server, domain string) bool {
	return p.Ask(ctx, server, domain, prove.TypeSOA) == prove.Known && p.Ask(ctx, entry, domain, prove.TypeSOA) != prove.Known && ctx.Err() == nil
}

func askAll(ctx context.Context, p *prove.Round, servers []netip.AddrPort, name string, kind uint16) []prove.Response {
	responses := make([]prove.Response, len(servers))
	prove.InParallel(len(servers), func(i int) { responses[i] = p.Ask(ctx, servers[i].String(), name, kind) })
	return responses
}

// serversWith names the servers that gave one of the wanted responses.
func serversWith(servers []netip.AddrPort, responses []prove.Response, wanted ...prove.Response) (names []string) {
	for i, server := range servers {
		if slices.Contains(wanted, responses[i]) {
			names = append(names, strings.TrimSuffix(server.String(), fmt.Sprint(":", port.DNS)))
		}
	}
	return names
}

// warning returns a failed verdict that leaves the machine ready.
func warning(p *prove.Round, problems []string, remedy string) prove.Verdict {
	v := prove.Mismatch(expectedOutside, problems, remedy)
	v.Failure = &agentv1.Failure{
		Kind: agentv1.FailureKind_FAILURE_KIND_ENDPOINT, Subject: "resolver", Cause: v.Found, Next: remedy,
		Command: "provisionr exec " + p.State.Machine.GetName() + " -- cat " + confPath + " " + UpstreamsPath,
	}
	return v
}
