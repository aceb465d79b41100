package cluster

import (
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	"github.com/provisionr/provisionr/server/cluster/transport"
)

const (
	// fenceInterval is how often a server looks for another cluster with its ID.
	fenceInterval = 10 * time.Second
	// formerServersFor is how long after a takeover the former servers are called. Their addresses will pass to others in the end.
	formerServersFor = 30 * 24 * time.Hour
)

// Fence stops a server whose cluster has been superseded: a later takeover has rebuilt that cluster on another server, and an admin has
// confirmed it (ADR 47). The evidence is the takeover's signature, which only servers can make. It arrives in three ways:
//
//   - An agent that has obeyed the newer cluster shows it.
//   - The newer cluster calls the servers that were in its snapshot.
//   - This server calls the addresses of its cluster, including its own, and the newer cluster has taken one of them.
type Fence struct {
	memberv1.UnimplementedFenceServiceServer
	member *Member
	// superseding receives the takeover that stops this server.
	superseding chan *agentv1.Takeover
}

// Takeover returns the cluster's latest takeover, or nil. It is signed once it is confirmed.
func (f *Fence) Takeover() *agentv1.Takeover {
	stored := f.member.config.Store.Read().Cluster().GetTakeover()
	if stored == nil {
		return nil
	}
	t := &agentv1.Takeover{Id: stored.GetId(), Server: stored.GetServer()}
	if stored.GetConfirmed() != nil {
		t.Signature, _ = f.sign(t) // A server that has just joined may lack the key. The other servers then spread the signature.
	}
	return t
}

func (f *Fence) sign(t *agentv1.Takeover) ([]byte, error) {
	return f.member.CA.MAC("takeover", fmt.Appendf(nil, "%d %s", t.GetId(), t.GetServer()))
}

// Heed stops this server and returns an error if t has superseded its cluster. t may be nil or forged.
func (f *Fence) Heed(t *agentv1.Takeover) error {
	// A server that has the key to check the signature has its cluster's takeover too, because every log begins with that.
	signature, err := f.sign(t)
	if err != nil || !hmac.Equal(signature, t.GetSignature()) || t.GetId() <= f.Takeover().GetId() {
		return nil
	}
	select {
	case f.superseding <- t:
	default:
	}
	return errSuperseded(t, f.member.config.DataDir)
}

func errSuperseded(t *agentv1.Takeover, dataDir string) *errs.Error {
	return errs.New(errs.Conflict, "this server was superseded: its cluster was rebuilt on server %s at %s",
		t.GetServer(), time.Unix(0, t.GetId()).UTC().Format(time.RFC3339)).
		WithHint("to join the newer cluster, move %s away first; to go on with this one, stop the other and run `provisionr server recover`", dataDir)
}

// Compare implements FenceService. A removed server knows the key of the signature, so its takeover is ignored.
func (f *Fence) Compare(ctx context.Context, theirs *agentv1.Takeover) (*agentv1.Takeover, error) {
	if transport.CheckCaller(ctx, f.member.known.admits) == nil {
		_ = f.Heed(theirs) // The caller needs no reason.
	}
	if ours := f.Takeover(); ours != nil {
		return ours, nil
	}
	return &agentv1.Takeover{}, nil
}

// stopWhenSuperseded returns [ErrRemoved] once this server is superseded, or nil when ctx ends. It passes the news on first, because the
// newer cluster does not know the servers that joined after its snapshot.
func (f *Fence) stopWhenSuperseded(ctx context.Context) error {
	c := &f.member.config
	select {
	case <-ctx.Done():
		return nil
	case t := <-f.superseding:
		err := f.member.id.markRemoved(t)
		why := errSuperseded(t, c.DataDir)
		c.Logger.Error("this server was superseded and stops", "error", why, "hint", errs.HintOf(why))
		c.Progress(why.Error() + ". It stops: " + errs.HintOf(why))
		f.call(ctx, memberAddresses(c.Store.Read()), t)
		return errors.Join(ErrRemoved, err)
	}
}

// watch calls look regularly until ctx ends.
func (f *Fence) watch(ctx context.Context) error {
	for times.Sleep(ctx, fenceInterval) {
		f.look(ctx)
	}
	return nil
}

// look exchanges takeovers with whoever has the address of a present or former server. It reports whether this server is superseded.
func (f *Fence) look(ctx context.Context) (superseded bool) {
	s := f.member.config.Store.Read()
	takeover := s.Cluster().GetTakeover()
	if takeover.GetTrial() {
		return false
	}
	answers := slices.Collect(maps.Values(f.call(ctx, memberAddresses(s), f.Takeover())))
	if confirmed := takeover.GetConfirmed(); confirmed != nil && time.Since(confirmed.AsTime()) < formerServersFor {
		answers = slices.AppendSeq(answers, maps.Values(f.call(ctx, takeover.GetFormerServers(), f.Takeover())))
	}
	return slices.ContainsFunc(answers, func(t *agentv1.Takeover) bool { return f.Heed(t) != nil })
}

// FormerServersRunning describes the servers that this cluster's takeover has replaced and that still run.
func (f *Fence) FormerServersRunning(ctx context.Context) (running []string) {
	takeover := f.member.config.Store.Read().Cluster().GetTakeover()
	for name, answer := range f.call(ctx, takeover.GetFormerServers(), f.Takeover()) {
		if answer.GetId() != takeover.GetId() {
			running = append(running, name+" at "+takeover.GetFormerServers()[name])
		}
	}
	slices.Sort(running)
	return running
}

// call shows a takeover to servers, given by name with their addresses. It returns the takeover of each one that answers, which is nil
// for a server of an earlier release.
func (f *Fence) call(ctx context.Context, servers map[string]string, shown *agentv1.Takeover) map[string]*agentv1.Takeover {
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	// The member's own connections may still lead to the hosts that had these addresses earlier.
	conns, err := transport.NewConns(transport.ConnsConfig{
		TLS: f.member.trust.clientTLS, Address: func(name string) string { return servers[name] }, Dial: f.member.config.Dial,
	})
	if err != nil {
		return nil
	}
	defer conns.Close()
	var mu sync.Mutex
	var group sync.WaitGroup
	answers := map[string]*agentv1.Takeover{}
	for name := range servers {
		group.Go(func() {
			conn, err := conns.Conn(ctx, name)
			if err != nil {
				return
			}
			answer, err := memberv1.NewFenceServiceClient(conn).Compare(ctx, shown)
			if err == nil || errs.Is(errs.FromRPC(err), errs.Unsupported) {
				mu.Lock()
				defer mu.Unlock()
				answers[name] = answer
			}
		})
	}
	group.Wait()
	return answers
}
