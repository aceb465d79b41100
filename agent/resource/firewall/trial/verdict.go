package trial

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const expected = "each published or allowed TCP port open to its clients"

// finding is what is known of one port.
type finding struct {
	port    uint32
	outcome outcome
	// by names the witnesses that had the outcome. why explains an outcome that is neither reached nor cut.
	by  []string
	why string
	// served is set for a port that the pool publishes or checks.
	served                          bool
	reachedByAnybody, reachedBefore bool
	// retry is set if the outcome may soon be better.
	retry bool
}

func (f finding) isCut() bool { return f.outcome.isCut() }

// regressed reports whether a port that once worked now admits nobody.
func (f finding) regressed() bool { return f.isCut() && f.reachedBefore && !f.reachedByAnybody }

// excuse makes a port that seemed cut off not provable.
func (f *finding) excuse(why string) { f.outcome, f.why = lost, "not reached, but "+why }

// findingOf sums up the attempts at a port. It must be reached from each pool that made an attempt. The servers decide only if none did.
func findingOf(port uint32, all map[uint32][][]*witness, got outcomes) finding {
	f := finding{port: port}
	groups, tried := all[port]
	for _, group := range groups {
		result, by := got.best(group, port)
		f.reachedByAnybody = f.reachedByAnybody || result == reached
		switch {
		case result == unasked, f.isCut():
		case f.outcome == unasked, result.isCut() && (!group[0].isServer() || f.outcome == lost), result == lost && !group[0].isServer():
			f.outcome, f.by = result, by
		}
	}
	switch {
	case !tried:
		f.why = fmt.Sprintf("only %d ports are tried", maxPorts)
	case len(groups) == 0:
		f.why = "the rules admit no machine or server that could try"
	case f.outcome == unasked:
		f.why, f.retry = "no machine that the rules admit can be asked now", true
	case f.outcome == lost:
		f.why = "the packets of " + strings.Join(f.by, " and ") + " are lost outside this machine, for example in a cloud's firewall"
	case f.isCut():
		f.retry = true
	}
	return f
}

// verdictOf returns the verdict on all ports. filters describes the other programs' packet filters.
func verdictOf(s *desired.State, findings []finding, filters []string) prove.Verdict {
	if slices.ContainsFunc(findings, finding.isCut) {
		return failure(findings, filters)
	}
	// The witnesses that got through are not named, or each change of the pool's members would have to be reported.
	found := describe(findings, func(f finding) string { return cmp.Or(f.why, "reached") })
	found = cmp.Or(found, "nothing listens on such a port")
	if usesUDP(s) {
		found += "; UDP is not tried"
	}
	if slices.ContainsFunc(findings, func(f finding) bool { return f.outcome != reached }) {
		return prove.Unprovable(expected, found, "try those ports from one of their clients")
	}
	return prove.Proven(expected, found)
}

func failure(findings []finding, filters []string) prove.Verdict {
	cause := describe(findings, func(f finding) string {
		if !f.isCut() {
			return ""
		}
		verb := map[outcome]string{dropped: "drops", rejected: "rejects"}[f.outcome]
		return fmt.Sprintf("the machine %s the connections of %s", verb, strings.Join(f.by, " and "))
	})
	suspect, command := "a route, a traffic filter or the unit's IPAddressDeny", "ip route show table all"
	if len(filters) > 0 {
		suspect, command = strings.Join(filters[:min(len(filters), 3)], " or "), "nft list ruleset"
	}
	remedy := "see `" + command + "` on the machine; allow the port there too, or narrow the pool's rule to the clients that may connect"
	v := prove.Failed(expected, cause+"; likely cause: "+suspect, remedy)
	if !slices.ContainsFunc(findings, finding.regressed) {
		return asWarning(v)
	}
	v.StillServes = !slices.ContainsFunc(findings, func(f finding) bool { return f.served && f.regressed() })
	return v
}

// asWarning makes a failed verdict one that leaves the machine ready.
func asWarning(v prove.Verdict) prove.Verdict {
	v.StillServes, v.Failure = true, &agentv1.Failure{
		Kind: agentv1.FailureKind_FAILURE_KIND_ENDPOINT, Subject: agentv1.Proof_PEER_PORTS.Assumption(), Cause: v.Found, Next: v.Remedy,
	}
	return v
}

// describe lists the ports by what say returns for them, as in "ports 22, 80: reached". It leaves out those for which that is "".
func describe(findings []finding, say func(finding) string) string {
	var order []string
	ports := map[string][]string{}
	for _, f := range findings {
		if what := say(f); what != "" {
			if ports[what] == nil {
				order = append(order, what)
			}
			ports[what] = append(ports[what], fmt.Sprint(f.port))
		}
	}
	for i, what := range order {
		noun := "port "
		if len(ports[what]) > 1 {
			noun = "ports "
		}
		order[i] = noun + text.Few(ports[what]) + ": " + what
	}
	return strings.Join(order, "; ")
}

func usesUDP(s *desired.State) bool {
	return slices.ContainsFunc(s.Pool.GetPublishedPorts(), func(p *agentv1.PublishedPort) bool { return p.Protocol == "udp" }) ||
		slices.ContainsFunc(s.Pool.GetFirewall().GetRules(), func(r *agentv1.FirewallRule) bool { return r.Protocol == "udp" && !r.Drop })
}
