package trial

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/firewall"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/halfopen"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// reachedPath lists the ports that have been reached, the newest last. Beyond maxRemembered, the oldest are forgotten.
	reachedPath   = conffile.StateDir + "/reached-ports.json"
	maxRemembered = 256
	maxRecord     = 16 << 10
)

// Call asks the servers to have ports tried.
type Call func(context.Context, *agentv1.TryPortsRequest) (*agentv1.TryPortsResponse, error)

// Request describes the machine whose ports are to be tried.
type Request struct {
	State *desired.State
	Call  Call
	// Changing is set while the desired state is only partly applied, so that a new port may yet be opened. Held is set during a hold.
	Changing, Held bool
}

// Result is the outcome of trying the ports.
type Result struct {
	// Proof is nil if the machine has no such proof.
	Proof *agentv1.Proof
	// Retry is set if the proof is not proven, and may soon be.
	Retry bool
}

// Prover has a machine's ports tried. It must not be used concurrently.
type Prover struct {
	host *host.Host

	// Access to the kernel, which tests replace.
	listeners func(own netip.Addr) ([]listener, error)
	watch     func(ipv6 bool, connections []netip.AddrPort) (finish func() handshakes)
	dial      func(ctx context.Context, network, address string) (net.Conn, error)
	outdated  func(*desired.State, *host.Host) bool
	filters   func(h *host.Host, ipv6 bool) []string
}

// New returns a Prover.
func New(h *host.Host) *Prover {
	return &Prover{host: h, listeners: listenersAt, watch: watch, dial: halfopen.Dial, outdated: firewall.Outdated, filters: firewall.Others}
}

// Prove has the ports tried. An error means that the servers cannot be asked now, so that nothing new is known.
func (p *Prover) Prove(ctx context.Context, r Request) (Result, error) {
	own, err := netip.ParseAddr(r.State.Machine.GetAddress())
	// A machine without an address has no clients, and one that runs a drill must have none.
	if err != nil || r.State.Pool.GetBackups().GetDrillOf() != "" {
		return Result{}, nil
	}
	v, retry, err := p.judge(ctx, r, own)
	switch {
	case errs.Is(err, errs.Unsupported):
		return Result{Retry: true}, nil // The cluster is still being upgraded.
	case errs.Is(err, errs.Unavailable), errs.Is(err, errs.Exhausted), errs.Is(err, errs.Timeout), errs.Is(err, errs.Canceled), ctx.Err() != nil:
		return Result{}, errs.New(errs.Unavailable, "cannot have the ports tried: %v", err)
	case err != nil:
		v, retry = prove.CannotObserve(expected, err), true
	}
	return Result{v.Proof(agentv1.Proof_PEER_PORTS, r.State.Machine.GetMachineId()), retry}, nil
}

func (p *Prover) judge(ctx context.Context, r Request, own netip.Addr) (_ prove.Verdict, retry bool, _ error) {
	s := r.State
	var rules []*agentv1.FirewallRule
	if s.Pool.GetFirewall().GetEnabled() {
		rules = firewall.InboundRules(s, p.host)
	}
	open, listErr := p.openPorts(ctx, s, rules, own)
	ports, served, witnesses := slices.Sorted(maps.Keys(open)), servedPorts(s), candidates(s, rules)
	// The ports that the pool exists for come first, so that they are within the limit.
	groups := map[uint32][][]*witness{}
	for _, port := range slices.Concat(served, ports) {
		if _, isOpen := open[port]; isOpen && len(groups) < maxPorts {
			groups[port] = witnessesOf(s, rules, witnesses, port)
		}
	}
	got, err := p.tryPorts(ctx, r.Call, own, groups)
	if err != nil {
		return prove.Nothing, false, err
	}
	if listErr != nil {
		return prove.CannotObserve(expected, listErr), false, nil
	}
	findings := make([]finding, len(ports))
	for i, port := range ports {
		findings[i] = findingOf(port, groups, got)
		findings[i].served = slices.Contains(served, port)
	}
	if err := p.compareWithEarlier(findings); err != nil {
		return prove.Nothing, false, err
	}
	var filters []string
	if slices.ContainsFunc(findings, finding.isCut) {
		now, err := p.openPorts(ctx, s, rules, own)
		if err != nil {
			return prove.Nothing, false, err
		}
		outdated := p.outdated(s, p.host)
		for i := range findings {
			f := &findings[i]
			after, stillOpen := now[f.port]
			switch before := open[f.port]; {
			case !f.isCut():
			case !stillOpen || after.inode != before.inode:
				f.excuse("its service stopped or restarted meanwhile")
			case before.full || after.full:
				f.excuse("its service is too busy to accept connections")
			case r.Held:
				f.excuse("the machine is held")
			case outdated, r.Changing && !f.reachedBefore:
				f.excuse("a change is not fully applied")
			}
		}
		filters = p.filters(p.host, own.Is6())
	}
	v := verdictOf(s, findings, filters)
	if v.State != agentv1.ProofState_PROOF_STATE_FAILED && !r.Changing {
		v = failIfLocal(s, p.host, v)
	}
	return v, slices.ContainsFunc(findings, func(f finding) bool { return f.retry }), nil
}

// compareWithEarlier marks the ports that were reached before, and records those that are reached for the first time.
func (p *Prover) compareWithEarlier(findings []finding) error {
	var known []uint32
	if err := conffile.LoadJSON(p.host, reachedPath, maxRecord, &known); err != nil {
		return err
	}
	before := len(known)
	for i := range findings {
		f := &findings[i]
		if f.reachedBefore = slices.Contains(known, f.port); f.reachedByAnybody && !f.reachedBefore {
			known = append(known, f.port)
		}
	}
	if len(known) > before {
		// A full disk must not hide the result. The next round tries again.
		_ = conffile.SaveJSON(p.host, reachedPath, known[max(0, len(known)-maxRemembered):])
	}
	return nil
}
