package prove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/ntp"
	ports "github.com/provisionr/provisionr/internal/port"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// Timeout bounds a set of proofs, excluding the wait for sshd's banner and the proofs of a Hadoop installation.
	Timeout = 2 * time.Second
	// probeTimeout bounds one connection.
	probeTimeout = time.Second
	// bannerTimeout bounds the wait for sshd's first line. It starts a process for each connection, which takes more than
	// a second on a machine that is emulated or busy.
	bannerTimeout = 5 * time.Second
	// In a pool of up to allPeers machines, each probes all others. In a larger one, each probes ringPeers.
	allPeers  = 20
	ringPeers = 4
	// maxText bounds each text of a proof, in bytes.
	maxText = 512
	// CanaryPort has a listener that no rule allows, to prove that the firewall blocks.
	CanaryPort = ports.Canary
	// ConfirmPort is where the agent answers with the machine's ID. It is always open to the machine's network.
	ConfirmPort = ports.Greeting
	sshPort     = ports.SSH
)

// Config of a Prover.
type Config struct {
	// Host is the machine. Required.
	Host *host.Host
	// Results returns the outcome of checking all resources, or of the last run. It must return when ctx ends. If it is nil, the proofs
	// that need it are unprovable.
	Results func(ctx context.Context) (*converge.Run, error)
	// Stub is host:port of the agent's DNS stub. Default: 127.0.0.62:53.
	Stub string
}

// Prover runs proofs. It is safe for concurrent use.
type Prover struct {
	host    *host.Host
	results func(ctx context.Context) (*converge.Run, error)
	stub    string

	// Network access, which tests replace.
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	lookup   func(ctx context.Context, name string) ([]netip.Addr, error)
	reversed func(ctx context.Context, address string) ([]string, error)
	exchange func(ctx context.Context, server, name string, kind uint16) ([]string, error)
	time     func(ctx context.Context, server string) (ntp.Answer, error)
	links    func() ([]link, error)
	ping     func(ctx context.Context, address netip.Addr) error
	// known is the newest answer of a time server.
	known lastTime
	// failing has the IDs of the peers that had to answer in the last round and failed a proof.
	failing atomic.Pointer[[]string]
}

// New returns a Prover.
func New(c Config) (*Prover, error) {
	if c.Host == nil {
		return nil, errors.New("cannot make prover: Host is required")
	}
	// The pure Go resolver does what glibc does with files and dns in nsswitch.conf(5): /etc/hosts, then resolv.conf's servers.
	system := &net.Resolver{PreferGo: true}
	return &Prover{
		host: c.Host, results: c.Results, stub: cmp.Or(c.Stub, "127.0.0.62:53"),
		dial: (&net.Dialer{Timeout: probeTimeout}).DialContext,
		lookup: func(ctx context.Context, name string) ([]netip.Addr, error) {
			return system.LookupNetIP(ctx, "ip", name)
		},
		reversed: system.LookupAddr,
		exchange: exchange,
		time:     ntp.Query,
		links:    links,
		ping:     ping,
	}, nil
}

// proof checks one assumption.
type proof struct {
	assumption string
	ask        func(ctx context.Context) verdict
}

// verdict is the result of a proof.
type verdict struct {
	state                   agentv1.ProofState
	expected, found, remedy string
	// failure is set if more is known about a failed proof than what was found.
	failure *agentv1.Failure
}

func proven(expected, found string) verdict {
	return verdict{agentv1.ProofState_PROOF_STATE_PROVEN, expected, found, "", nil}
}

func failed(expected, found, remedy string) verdict {
	return verdict{agentv1.ProofState_PROOF_STATE_FAILED, expected, found, remedy, nil}
}

// failedWith is a failed verdict that leads with the failure's cause.
func failedWith(expected string, f *agentv1.Failure) verdict {
	v := failed(expected, f.Cause+" ("+f.Subject+")", "see "+cmp.Or(f.Command, "the machine's events"))
	v.failure = f
	return v
}

func unprovable(expected, found, remedy string) verdict {
	return verdict{agentv1.ProofState_PROOF_STATE_UNPROVABLE, expected, found, remedy, nil}
}

// Own proves the machine's own assumptions, always in the same order.
func (p *Prover) Own(ctx context.Context, s *desired.State) []*agentv1.Proof {
	whole := ctx
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	run, join := p.startCheck(ctx)
	defer join()
	return runProofs(ctx, s.Machine.GetMachineId(), enforced(s, slices.Concat(p.commonProofs(whole, s, run), p.optionalProofs(s, run), p.hadoop(s), p.hadoopInstallation(whole, s))))
}

// Peers returns this machine's proofs about others in its pool, in slot order: peer.dns, then peer.firewall and vpn.peer if the pool has a
// firewall or a VPN.
func (p *Prover) Peers(ctx context.Context, s *desired.State) []*agentv1.Proof {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	peers := Sample(s)
	sets := make([][]*agentv1.Proof, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		list := []proof{{"peer.dns", func(ctx context.Context) verdict { return p.peerNames(ctx, s, peer) }}}
		if s.Pool.GetFirewall().GetEnabled() {
			list = append(list, proof{"peer.firewall", func(ctx context.Context) verdict { return p.peerFirewall(ctx, s, peer) }})
		}
		if s.Machine.GetVpn() != nil {
			list = append(list, proof{"vpn.peer", func(ctx context.Context) verdict { return p.vpnPeer(ctx, s, peer) }})
		}
		wg.Go(func() { sets[i] = runProofs(ctx, peer.MachineId, list) })
	}
	wg.Wait()
	var failing []string
	for i, peer := range peers {
		if p.mustAnswer(peer) && slices.ContainsFunc(sets[i], hasFailed) {
			failing = append(failing, peer.MachineId)
		}
	}
	p.failing.Store(&failing)
	return slices.Concat(sets...)
}

// mustAnswer reports whether a peer's silence fails a proof. A peer that is not ready may be booting. One that has lost its readiness to
// a failed proof of ours is not excused by that, or the failure would erase itself.
func (p *Prover) mustAnswer(peer *agentv1.Member) bool {
	failing := p.failing.Load()
	return peer.Ready || failing != nil && slices.Contains(*failing, peer.MachineId)
}

func hasFailed(p *agentv1.Proof) bool { return p.State == agentv1.ProofState_PROOF_STATE_FAILED }

// runProofs runs proofs concurrently.
func runProofs(ctx context.Context, machine string, list []proof) []*agentv1.Proof {
	answers := make([]*agentv1.Proof, len(list))
	inParallel(len(list), func(i int) {
		v := list[i].answer(ctx)
		answers[i] = &agentv1.Proof{
			Assumption: list[i].assumption, Machine: machine, State: v.state,
			Expected: bounded(v.expected), Found: bounded(v.found), Remedy: bounded(v.remedy), Failure: v.failure,
		}
	})
	return answers
}

// answer runs the proof. A panic makes only this proof unprovable. Missing texts get defaults, so that every verdict other than proven has
// a finding and a remedy.
func (q proof) answer(ctx context.Context) (v verdict) {
	defer func() {
		if defect := recover(); defect != nil {
			v = unprovable(q.assumption, fmt.Sprintf("defect of the agent: %v", defect), "report it; see journalctl -u provisionr-agent")
		}
		if v.state != agentv1.ProofState_PROOF_STATE_PROVEN {
			v.found, v.remedy = cmp.Or(v.found, "nothing"), cmp.Or(v.remedy, "see the machine's events")
		}
		v.expected = cmp.Or(v.expected, q.assumption)
	}()
	return q.ask(ctx)
}

// inParallel calls f with 0 to n-1 at once and waits.
func inParallel(n int, f func(i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { f(i) })
	}
	wg.Wait()
}

func bounded(s string) string {
	if len(s) > maxText {
		s = s[:maxText-3] + "…"
	}
	return strings.ToValidUTF8(s, "")
}

// Sample returns the peers that this machine probes: all of a small pool, or else its successors in the ring of slots, which gives every
// machine the same number of observers.
func Sample(s *desired.State) []*agentv1.Member {
	peers := s.Peers()
	if len(peers) < allPeers {
		return peers
	}
	own := s.Machine.GetIndex()
	// The unsigned distance wraps around, which puts lower indexes last.
	slices.SortFunc(peers, func(a, b *agentv1.Member) int { return cmp.Compare(a.Index-own, b.Index-own) })
	return peers[:ringPeers]
}
