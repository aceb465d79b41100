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
}

func networkPage(ctx context.Context, r *request) (*page, error) {
	pools, errPools := r.pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{Consistency: local})
	networks, errNetworks := r.infra.ListNetworks(ctx, &provisionrv1.ListInfraRequest{Consistency: local})
	vpns, errVpns := r.vpns.ListVpns(ctx, &provisionrv1.ListInfraRequest{Consistency: local})
	peers, errPeers := r.vpns.ListVpnPeers(ctx, &provisionrv1.ListVpnPeersRequest{Consistency: local})
	v := networkView{
		Pools: namesOf(pools.GetPools()), From: strings.TrimSpace(r.FormValue("from")), To: r.FormValue("to"),
		Networks: networks.GetNetworks(), Vpns: vpns.GetVpns(), Peers: lists.Paginate(r.URL, "peers", peers.GetPeers()),
		MayEdit: r.may(provisionrv1.VpnService_DeleteVpn_FullMethodName, ""),
	}
	reach, errFilter := r.pools.ListReach(ctx, &provisionrv1.ListReachRequest{From: v.From, To: v.To, Consistency: local})
	v.Ports = lists.Paginate(r.URL, "page", chart.OpenPorts(reach.GetReaches()))
	v.Picture = chart.NewReach(v.Ports.Rows)
	return &page{
		view: "network", Title: "Network", Subtitle: "Who may reach whom, through both the cloud's and the machines' firewalls",
		Command: command("reach"), Refresh: periodically(), Error: errFilter, Data: v,
	}, cmp.Or(errPools, errNetworks, errVpns, errPeers)
}
