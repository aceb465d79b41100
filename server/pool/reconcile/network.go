package reconcile

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// ensureNetwork has the provider create or verify a network, so that machines can be launched in it. The provider may fill in settings
// that the user left out, such as DNS servers; these are committed to the stored Network. The result has the generation (version) of
// the network that is set up.
func (c executor) ensureNetwork(ctx context.Context, a planner.Action) result {
	ctx, cancel := context.WithTimeout(ctx, ensureTimeout)
	defer cancel()
	p, err := c.providerAsLeader(ctx, a.Provider)
	if err != nil {
		return result{err: err}
	}
	network := c.Store.Read().Network(a.Network)
	if network == nil || network.GetMetadata().GetGeneration() != a.Generation {
		return result{err: errs.New(errs.Canceled, "the network has changed: %w", context.Canceled)}
	}
	c.Hook("ensure.before")
	spec, err := p.EnsureNetwork(ctx, withUserValues(network))
	c.Hook("ensure.called")
	if err != nil {
		return result{err: err, event: networkUnusableEvent(a, err)}
	}
	if spec == nil {
		return result{generation: a.Generation}
	}
	completed := withProviderSpec(network, spec)
	if proto.Equal(completed.GetSpec(), network.GetSpec()) {
		return result{generation: a.Generation}
	}
	err = c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{
		Objects: []*provisionrv1.Object{{Kind: &provisionrv1.Object_Network{Network: completed}}}, Uids: []string{rand.Text()},
	}}})
	if err != nil {
		return result{err: err, event: networkUnusableEvent(a, err)}
	}
	c.Hook("ensure.committed")
	return result{generation: c.Store.Read().Network(a.Network).GetMetadata().GetGeneration()}
}

// withUserValues returns a copy of a network for its provider to complete. NTP servers, DNS servers and proxy are reset to the user's values,
// so that the provider supplies its own again.
func withUserValues(n *provisionrv1.Network) *provisionrv1.Network {
	n = proto.CloneOf(n)
	if wrote := n.GetWritten(); wrote != nil {
		n.Spec.NtpServers, n.Spec.DnsServers = slices.Clone(wrote.GetNtpServers()), slices.Clone(wrote.GetDnsServers())
		n.Spec.HttpProxy = wrote.GetHttpProxy()
	}
	return n
}

// withProviderSpec returns the network with the spec that its provider completed. The user's NTP servers, DNS servers and proxy take
// precedence.
func withProviderSpec(n *provisionrv1.Network, spec *provisionrv1.NetworkSpec) *provisionrv1.Network {
	n = proto.CloneOf(n)
	n.Spec = proto.CloneOf(spec)
	wrote := n.GetWritten()
	if len(wrote.GetNtpServers()) > 0 {
		n.Spec.NtpServers = slices.Clone(wrote.GetNtpServers())
	}
	if len(wrote.GetDnsServers()) > 0 {
		n.Spec.DnsServers = slices.Clone(wrote.GetDnsServers())
	}
	n.Spec.HttpProxy = cmp.Or(wrote.GetHttpProxy(), n.Spec.GetHttpProxy())
	return n
}

func networkUnusableEvent(a planner.Action, err error) *provisionrv1.Event {
	return event.NetworkUnusable.New("network " + a.Network + " cannot be used: " + err.Error())
}
