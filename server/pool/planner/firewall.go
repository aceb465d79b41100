package planner

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/reach"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// FirewallOf returns [reach.GroupOf] in the provider's terms.
func FirewallOf(s *state.Snapshot, pool *provisionrv1.Pool, providerName string, network *provisionrv1.Network) provider.Firewall {
	g := reach.GroupOf(s, pool, providerName, network)
	out := provider.Firewall{
		ClusterID: s.Cluster().GetId(), ClusterName: s.Cluster().GetName(), Pool: pool.GetMetadata().GetName(), Network: network,
		OtherNetworks: g.Shared, Labels: LabelsOf(s, providerName, pool.GetMetadata()), Kept: g.Kept,
	}
	for _, r := range g.Rules {
		out.Rules = append(out.Rules, provider.FirewallRule{
			Protocol: string(r.Protocol), First: r.Ports.First, Last: r.Ports.Last, From: r.From, Pool: r.Pool,
		})
	}
	return out
}

// firewallHash identifies a compiled firewall. It includes the uid to distinguish a recreated pool.
func firewallHash(uid string, f provider.Firewall) string {
	h := sha256.New()
	fmt.Fprintln(h, uid, f.Pool, f.Network.GetMetadata().GetName(), f.Network.GetMetadata().GetGeneration(), f.OtherNetworks)
	for _, key := range slices.Sorted(maps.Keys(f.Labels)) {
		fmt.Fprintf(h, "%q=%q\n", key, f.Labels[key])
	}
	for _, r := range f.Rules {
		fmt.Fprintln(h, r.Protocol, r.First, r.Last, r.From, r.Pool)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// LabelsOf returns the labels for an object's cloud resources: the provider's tags, overridden by the object's labels.
func LabelsOf(s *state.Snapshot, providerName string, of *provisionrv1.Metadata) map[string]string {
	labels := maps.Clone(s.Provider(providerName).GetSpec().GetTags())
	if labels == nil {
		return maps.Clone(of.GetLabels())
	}
	maps.Copy(labels, of.GetLabels())
	return labels
}
