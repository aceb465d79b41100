package console

import (
	"cmp"
	"context"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/chart"
	"github.com/provisionr/provisionr/server/console/lists"
)

type networkView struct {
	Picture  chart.Reach
	Ports    lists.Paged[chart.OpenPort]
	Pools    []string
	From, To string
	Networks []*provisionrv1.Network
	Vpns     []*provisionrv1.Vpn
	Peers    lists.Paged[*provisionrv1.VpnPeer]
	MayEdit  bool
	// SeesCluster is false for a user who only owns pools, and therefore sees only those pools' ports.
	SeesCluster bool
}

func networkPage(ctx context.Context, r *request) (*page, error) {
	if !r.may(provisionrv1.PoolService_ListReach_FullMethodName, "") {
		return nil, errDenied()
	}
	pools, err := r.pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{Consistency: localRead})
	v := networkView{
		Pools: namesOf(pools.GetPools()), From: strings.TrimSpace(r.FormValue("from")), To: r.FormValue("to"),
		SeesCluster: r.seesCluster(), MayEdit: r.may(provisionrv1.VpnService_DeleteVpn_FullMethodName, ""),
	}
	if v.SeesCluster {
		networks, errNetworks := r.infra.ListNetworks(ctx, &provisionrv1.ListInfraRequest{Consistency: localRead})
		vpns, errVpns := r.vpns.ListVpns(ctx, &provisionrv1.ListInfraRequest{Consistency: localRead})
		peers, errPeers := r.vpns.ListVpnPeers(ctx, &provisionrv1.ListVpnPeersRequest{Consistency: localRead})
		v.Networks = networks.GetNetworks()
		v.Vpns = vpns.GetVpns()
		v.Peers = lists.Paginate(r.URL, "peers", peers.GetPeers())
		err = cmp.Or(err, errNetworks, errVpns, errPeers)
	}
	reach, errFilter := r.pools.ListReach(ctx, &provisionrv1.ListReachRequest{From: v.From, To: v.To, Consistency: localRead})
	v.Ports = lists.Paginate(r.URL, "page", chart.OpenPorts(reach.GetReaches()))
	v.Picture = chart.NewReach(v.Ports.Rows)
	return &page{
		view: "network", Title: "Network", Subtitle: "Who may reach whom, through both the cloud's and the machines' firewalls",
		Command: command("reach"), Refresh: periodically(), Error: errFilter, Data: v,
	}, err
}
