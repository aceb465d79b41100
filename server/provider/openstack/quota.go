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

// withinQuota returns the choices for which the project's instance, core and memory quotas allow the pool's missing machines.
func (s *session) withinQuota(
	ctx context.Context, wish *provisionrv1.Wish, choices []*provisionrv1.Choice,
) ([]*provisionrv1.Choice, []string, error) {
	if wish.GetCount() == 0 {
		return choices, nil, nil
	}
	answer, err := limits.Get(ctx, s.compute, limits.GetOpts{}).Extract()
	switch kind := provider.KindOf(fail(err, "")); {
	case kind == provider.NotFound || kind == provider.Unauthorized:
		return choices, nil, nil // this user cannot read the limits; Nova checks them at launch
	case err != nil:
		return nil, nil, fail(err, "asking for the project's limits")
	}
	count := int(wish.GetCount())
	fit, _, _ := allowed(answer.Absolute, count, choices)
	if len(fit) < len(choices) {
		all, err := s.servers(ctx, "")
		if err != nil {
			return nil, nil, err
		}
		count = int(driver.Missing(wish, all, func(server servers.Server) string { return server.Metadata[keyPool] }))
	}
	fit, why, warnings := allowed(answer.Absolute, count, choices)
	if len(fit) == 0 {
		return nil, nil, provider.Errorf(provider.QuotaExceeded, "openstack: the project's quota does not allow %d machines: %s", count, why)
	}
	return fit, warnings, nil
}

// allowed returns the choices that the limits allow for count more machines, and the reason for the first rejected one. It warns if the
// best leaves less than a tenth of a quota.
func allowed(l limits.Absolute, count int, all []*provisionrv1.Choice) (fit []*provisionrv1.Choice, why string, warnings []string) {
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
