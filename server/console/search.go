package console

import (
	"cmp"
	"context"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type searchView struct {
	Query    string
	Pools    []*provisionrv1.Pool
	Machines paged[*provisionrv1.Machine]
}

func machineMatches(query string, m *provisionrv1.Machine) bool {
	s := m.GetStatus()
	// IDs are random, so a part of one would match by chance.
	return matches(query, m.GetSpec().GetFqdn(), s.GetAddress(), s.GetAddress6(), s.GetVpnAddress()) || query == nameOf(m) || query == s.GetProviderId()
}

// searchPage finds pools and machines, and goes straight to an exact or single match.
func searchPage(ctx context.Context, r *request) (*page, error) {
	query := strings.TrimSpace(r.FormValue("q"))
	list, errPools := r.pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{Consistency: local})
	machines, errMachines := r.listMachines(ctx, "")
	if err := cmp.Or(errPools, errMachines); err != nil {
		return nil, err
	}
	pools := filter(list.GetPools(), func(p *provisionrv1.Pool) bool { return matches(query, nameOf(p)) })
	machines = filter(machines, func(m *provisionrv1.Machine) bool { return machineMatches(query, m) })
	switch {
	case slices.Contains(namesOf(pools), query):
		return &page{redirect: "/pools/" + query}, nil
	case slices.ContainsFunc(machines, func(m *provisionrv1.Machine) bool { return m.GetSpec().GetSlot() == query }):
		return &page{redirect: "/machines/" + query}, nil
	case len(machines) == 1 && len(pools) == 0:
		return &page{redirect: "/machines/" + nameOf(machines[0])}, nil
	}
	return &page{view: "search", Title: "Search", Data: searchView{query, head(pools, pageSize), paginate(r.URL, "page", machines)}}, nil
}
