package openstack

import (
	"context"
	"fmt"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/limits"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// withinQuota returns the choices (combinations of flavor and zone) for which the project's instance, core and memory quotas have room
// for the pool's missing machines. It also returns warnings about quotas that are nearly used up.
func (s *session) withinQuota(
	ctx context.Context, wish *provisionrv1.Wish, choices []*provisionrv1.Choice,
) ([]*provisionrv1.Choice, []string, error) {
	if wish.GetCount() == 0 {
		return choices, nil, nil
	}
	projectLimits, err := limits.Get(ctx, s.compute, limits.GetOpts{}).Extract()
	switch kind := provider.KindOf(classify(err, "")); {
	case kind == provider.NotFound || kind == provider.Unauthorized:
		return choices, nil, nil // this user cannot read the limits; Nova checks them at launch
	case err != nil:
		return nil, nil, classify(err, "asking for the project's limits")
	}
	count := int(wish.GetCount())
	fit, _, _ := filterByQuota(projectLimits.Absolute, count, choices)
	// The pool's existing machines are already included in the usage. Count them only if the whole pool does not fit, to save a
	// request.
	if len(fit) < len(choices) {
		all, err := s.servers(ctx, "")
		if err != nil {
			return nil, nil, err
		}
		count = int(driver.Missing(wish, all, func(server servers.Server) string { return server.Metadata[keyPool] }))
	}
	fit, why, warnings := filterByQuota(projectLimits.Absolute, count, choices)
	if len(fit) == 0 {
		return nil, nil, provider.Errorf(provider.QuotaExceeded, "openstack: the project's quota does not allow %d machines: %s", count, why)
	}
	return fit, warnings, nil
}

// filterByQuota returns the choices that the limits allow for count more machines, and the reason for the first rejection. It warns if
// the first allowed choice would leave less than a tenth of a quota.
func filterByQuota(l limits.Absolute, count int, all []*provisionrv1.Choice) (fit []*provisionrv1.Choice, why string, warnings []string) {
	quotas := func(c *provisionrv1.Choice) []driver.Quota {
		return []driver.Quota{
			{Name: "instances", Used: int64(l.TotalInstancesUsed), Limit: int64(l.MaxTotalInstances), Each: 1},
			{Name: "cores", Used: int64(l.TotalCoresUsed), Limit: int64(l.MaxTotalCores), Each: int64(c.GetCpus())},
			{Name: "MiB of memory", Used: int64(l.TotalRAMUsed), Limit: int64(l.MaxTotalRAMSize), Each: int64(c.GetMemoryMib())},
		}
	}
	if fit, why = driver.WithinQuota(all, int64(count), quotas); len(fit) == 0 {
		return nil, why, nil
	}
	for _, q := range quotas(fit[0]) {
		if used := q.Used + q.Each*int64(count); q.Limit > 0 && used*10 > q.Limit*9 {
			warnings = append(warnings, fmt.Sprintf("the quota of %s is nearly used up: %d of %d with these machines", q.Name, used, q.Limit))
		}
	}
	return fit, why, warnings
}
