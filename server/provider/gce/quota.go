package gce

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// firewallQuota is the metric of a project's firewall rules.
	firewallQuota = "FIREWALLS"
	// smallestImageGib is the size of Google's Debian and Ubuntu images.
	smallestImageGib = 10
)

// withinQuota returns the launch choices for which the region's quotas have room for the machines that the pool still needs
// (https://cloud.google.com/compute/resource-usage). If there are none, the error names the exceeded quota.
func (p connected) withinQuota(ctx context.Context, region *compute.Region, w *provisionrv1.Wish,
	image *compute.Image, all []*provisionrv1.Choice) ([]*provisionrv1.Choice, error) {
	count := int64(max(1, w.GetCount()))
	limits := byMetric(region.Quotas)
	quotas := func(c *provisionrv1.Choice) (all []driver.Quota) {
		perMachine := quotaUsage(limits, w, image.DiskSizeGb, c)
		for _, metric := range slices.Sorted(maps.Keys(perMachine)) {
			// Limits are floats. Treat a limit that overflows int64 as unlimited.
			if q := limits[metric]; q != nil && q.Limit < math.MaxInt64 {
				all = append(all, driver.Quota{Name: metric, Used: int64(q.Usage), Limit: int64(q.Limit), Each: perMachine[metric]})
			}
		}
		return all
	}
	choices, shortage := driver.WithinQuota(all, count, quotas)
	if len(choices) == 0 && count > 1 {
		// The count includes existing machines, which are already part of the usage.
		existing, err := p.countInstances(ctx, w.GetPool())
		if err != nil {
			return nil, err
		}
		choices, shortage = driver.WithinQuota(all, count-existing, quotas)
	}
	if len(choices) == 0 {
		return nil, provider.Errorf(provider.QuotaExceeded,
			"gce: the quota of region %s in project %s does not allow this: %s", p.region, p.project, shortage)
	}
	return choices, nil
}

// quotaUsage returns the usage of one machine by quota metric. The caller ignores metrics that the region does not report.
func quotaUsage(quotas map[string]*compute.Quota, w *provisionrv1.Wish, imageGib int64, c *provisionrv1.Choice) map[string]int64 {
	sum := map[string]int64{"INSTANCES": 1}
	family, _, _ := strings.Cut(c.GetType(), "-")
	metric := strings.ToUpper(family) + "_CPUS"
	if slices.Contains([]string{"e2", "n1", "f1", "g1", "custom"}, family) {
		metric = "CPUS"
	}
	// Where no quota for preemptible processors was granted, spot instances use the regular quota
	// (https://cloud.google.com/compute/docs/instances/spot, preemptible quota).
	if q := quotas["PREEMPTIBLE_CPUS"]; c.GetSpot() && q != nil && q.Limit > 0 {
		metric = "PREEMPTIBLE_CPUS"
	}
	sum[metric] += int64(c.GetCpus())
	if w.GetPlacement().GetPublicAddress() {
		sum["IN_USE_ADDRESSES"]++
	}
	addDisk := func(kind string, size int64) {
		switch cmp.Or(kind, defaultDiskType(c.GetType())) {
		case "", "pd-standard":
			sum["DISKS_TOTAL_GB"] += size
		case "pd-ssd", "pd-balanced":
			sum["SSD_TOTAL_GB"] += size
		case "hyperdisk-balanced":
			sum["HDB_TOTAL_GB"] += size
		}
	}
	h := w.GetHardware()
	addDisk(h.GetRootDisk().GetType(), max(int64(h.GetDiskGib()), imageGib))
	for _, d := range h.GetDisks() {
		addDisk(d.GetType(), int64(d.GetSizeGib()))
	}
	return sum
}

func byMetric(all []*compute.Quota) map[string]*compute.Quota {
	quotas := map[string]*compute.Quota{}
	for _, q := range all {
		quotas[q.Metric] = q
	}
	return quotas
}

// countInstances counts the instances of a pool.
func (p connected) countInstances(ctx context.Context, pool string) (n int64, err error) {
	instances, err := p.listInstances(ctx, "(labels."+clusterLabel+"="+p.cluster+") (labels."+poolLabel+"="+labelValue(pool)+")")
	if err != nil {
		return 0, err
	}
	for _, i := range instances {
		if i.Labels[poolLabel] == labelValue(pool) {
			n++
		}
	}
	return n, nil
}

// projectQuotas returns the quotas that apply to all regions together.
func (p connected) projectQuotas(ctx context.Context, project string) (map[string]*compute.Quota, error) {
	found, err := p.api.Projects.Get(project).Fields("quotas").Context(ctx).Do()
	if err != nil {
		return nil, p.classify("read the quotas of project "+project, err)
	}
	return byMetric(found.Quotas), nil
}

// checkFirewallQuota returns QuotaExceeded if a project is known to have no room for the given number of additional firewall rules.
func (p connected) checkFirewallQuota(ctx context.Context, project string, more int) error {
	if more <= 0 {
		return nil
	}
	quotas, _ := p.projectQuotas(ctx, project) // best effort: the API enforces the quota anyway
	if q := quotas[firewallQuota]; q != nil && q.Limit >= 0 && q.Usage+float64(more) > q.Limit {
		return provider.Errorf(provider.QuotaExceeded,
			"gce: the quota %s of project %s is limited to %g, of which %g are used and %d more are needed: "+
				"raise it, or give more sources the same ports", firewallQuota, project, q.Limit, q.Usage, more)
	}
	return nil
}
