package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// WithProviderValues returns the network to store: the user's spec plus the values that the provider added earlier, so machines keep them until
// the provider completes the spec again. A network with Written set is already complete.
func WithProviderValues(present, wanted *provisionrv1.Network) *provisionrv1.Network {
	out := proto.CloneOf(wanted)
	switch {
	case out.GetSpec() == nil:
		out.Written = nil
	case out.GetWritten() == nil:
		out.Written = proto.CloneOf(out.GetSpec())
		carryOver(present, out.GetSpec())
	}
	return out
}

// carryOver copies the values that the provider added to the same network, except those derived from a range or gateway that changed.
func carryOver(present *provisionrv1.Network, is *provisionrv1.NetworkSpec) {
	was, wrote := present.GetSpec(), present.GetWritten()
	if is.GetProvider() == "" || was.GetProvider() != is.GetProvider() || was.GetId() != is.GetId() || !slices.Equal(was.GetSubnets(), is.GetSubnets()) {
		return
	}
	if is.GetCidr() == "" && wrote.GetCidr() == "" && !is.GetManaged() && !was.GetManaged() {
		is.Cidr = was.GetCidr()
	}
	if wrote == nil || is.GetCidr() != was.GetCidr() {
		return
	}
	if !wrote.GetManaged() {
		is.Managed = is.GetManaged() || was.GetManaged()
	}
	if is.GetGateway() == "" && wrote.GetGateway() == "" {
		is.Gateway = was.GetGateway()
	}
	if is.GetGateway() != was.GetGateway() {
		return
	}
	if len(is.GetNtpServers()) == 0 && len(wrote.GetNtpServers()) == 0 {
		is.NtpServers = slices.Clone(was.GetNtpServers())
	}
	if len(is.GetDnsServers()) == 0 && len(wrote.GetDnsServers()) == 0 {
		is.DnsServers = slices.Clone(was.GetDnsServers())
	}
	if is.GetHttpProxy() == "" && wrote.GetHttpProxy() == "" {
		is.HttpProxy = was.GetHttpProxy()
	}
}

// HostRoutes returns Network.host_routes for a network that is applied. present is nil if it is new. Older networks stay as they are until
// their user asks, because their machines may rely on being apart, or on seeing each other as the gateway.
func (s *Snapshot) HostRoutes(present, wanted *provisionrv1.Network) bool {
	asked := present == nil || present.GetHostRoutes() || len(wanted.GetSpec().GetRoutedTo()) > 0
	return asked && s.FeatureLevel() >= LevelPaths && spec.OnHost(s.Provider(wanted.GetSpec().GetProvider()))
}
