package stub

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

const (
	// hedgeDelay is how long the relay waits for the agent before it also looks for the answer itself.
	hedgeDelay = 250 * time.Millisecond
	// agentTimeout is how long the agent's answer is still accepted after that.
	agentTimeout = 20 * time.Second
	// freshTimeout is how long to wait for each server when the saved state already has an answer, which may be outdated.
	freshTimeout = 100 * time.Millisecond
	// maxRelayed bounds the UDP queries in flight. Further ones are dropped.
	maxRelayed = 2048
)

// Relay is the DNS resolver that the machine's programs use. It runs in its own process, and passes queries to the stub in the agent.
// If the agent is stopped or hung, the relay answers from the agent's saved state or by forwarding.
type Relay struct {
	// standby resolves queries in place of the agent. It never listens: its configured address is that of the agent's stub.
	standby *Stub
	lookups sync.WaitGroup

	loading sync.Mutex
	saved   func() *desired.State
}

// NewRelay returns a relay to the stub that has this configuration. saved returns the agent's last desired state, or nil if there is
// none or it has not changed since the previous call.
func NewRelay(cfg Config, saved func() *desired.State) (*Relay, error) {
	standby, err := New(cfg)
	if err != nil {
		return nil, err
	}
	return &Relay{standby: standby, saved: saved}, nil
}

// Run serves on the sockets until ctx ends, which is not an error.
func (r *Relay) Run(ctx context.Context, sockets dnsserver.Sockets) error {
	defer r.lookups.Wait()
	server, err := dnsserver.New(dnsserver.Config{
		Sockets: []dnsserver.Sockets{sockets}, Logger: r.standby.cfg.Logger, MaxConns: maxConns, MaxFallback: maxRelayed, Fallback: r.answer,
	})
	if err != nil {
		return err
	}
	if err := server.Set(nil); err != nil {
		return err
	}
	return server.Run(ctx)
}

// answer sends a query to the agent and, if that fails or takes longer than hedgeDelay, also resolves it itself. It returns the first
// answer. It races the two because it cannot tell a hung agent from an agent that is waiting for a slow upstream.
func (r *Relay) answer(ctx context.Context, query []byte, tcp bool) []byte {
	key, question := zone.Key(query)
	if key == "" {
		return zone.Failure(nil, query, zone.FormatError)
	}
	query = slices.Clone(query) // The slower lookup outlives this call.
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan []byte, 2)
	r.lookups.Go(func() {
		answer := queryInOrder(asking, []netip.AddrPort{r.standby.cfg.Addr}, query, tcp, agentTimeout)
		if answer != nil {
			answer = readdress(answer, query, question)
		}
		answers <- answer
	})
	var answer []byte
	select {
	case answer = <-answers:
	case <-time.After(hedgeDelay):
	}
	if answer != nil {
		return answer
	}
	// The agent's answer does not cancel this lookup, because equal queries share it.
	r.lookups.Go(func() { answers <- r.answerAlone(ctx, query, question, tcp) })
	if answer = <-answers; answer == nil {
		answer = <-answers
	}
	if ctx.Err() != nil {
		return nil // The relay is stopping. The client's retry reaches its successor.
	}
	return answer
}

// answerAlone resolves a query without the agent. It prefers the servers' records, because the saved state ages while the agent is
// down.
func (r *Relay) answerAlone(ctx context.Context, query []byte, question int, tcp bool) []byte {
	r.load()
	w := r.standby.snapshot.Load()
	saved := localAnswer(w.served, query, tcp)
	if saved == nil {
		return r.standby.forward(ctx, query, tcp)
	}
	if fresh := queryInOrder(ctx, w.servers, query, tcp, freshTimeout); hasCode(fresh, zone.Success) {
		return readdress(fresh, query, question)
	}
	return saved
}

// load gives the standby the saved state, if that has changed.
func (r *Relay) load() {
	r.loading.Lock()
	defer r.loading.Unlock()
	if state := r.saved(); state != nil {
		if err := r.standby.Set(state); err != nil {
			r.standby.cfg.Logger.Error("cannot answer names of the saved state", "error", err)
		}
	}
}

// localAnswer returns the answer that the zones give, or nil if they lack the name.
func localAnswer(zones *zone.Set, query []byte, tcp bool) []byte {
	var q zone.Query
	if zones == nil || zone.Parse(query, &q) != zone.Ask {
		return nil
	}
	reply := zone.Reply{Max: min(q.Size(), zone.MaxUDP)}
	if tcp {
		reply.Max = zone.MaxMessage
	}
	switch answer, outcome := zones.Answer(nil, &q, &reply); outcome {
	case zone.Positive, zone.Truncated, zone.NoData:
		return answer
	}
	return nil
}
