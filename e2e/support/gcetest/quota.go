package gcetest

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
)

// unlimited is the limit of a quota that no test has set.
const unlimited = 1e6

// metrics lists the regional quotas that the fake tracks (https://cloud.google.com/compute/resource-usage).
var metrics = []string{"INSTANCES", "CPUS", "N2_CPUS", "C3_CPUS", "T2A_CPUS", "PREEMPTIBLE_CPUS", "IN_USE_ADDRESSES", "DISKS_TOTAL_GB",
	"SSD_TOTAL_GB", "HDB_TOTAL_GB"}

func (s *Server) quotaLimit(region, metric string) float64 {
	if limit, ok := s.quota[region+"/"+metric]; ok {
		return limit
	}
	if metric == "PREEMPTIBLE_CPUS" {
		return 0 // without this quota, spot instances use the regular one
	}
	return unlimited
}

func (s *Server) getRegion(c *call) (any, *apiError) {
	answer, apiErr := get(s, c, s.regions, regionLink)
	if apiErr != nil {
		return nil, apiErr
	}
	region, _ := answer.(*compute.Region)
	copied := *region
	for _, metric := range metrics {
		copied.Quotas = append(copied.Quotas, &compute.Quota{
			Metric: metric, Limit: s.quotaLimit(region.Name, metric), Usage: s.usage(region.Name)[metric],
			ForceSendFields: []string{"Limit", "Usage"},
		})
	}
	return &copied, nil
}

// Global is used in place of a region's name for project-wide quotas.
const Global = "global"

func (s *Server) getProject(c *call) (any, *apiError) {
	name := c.path["project"]
	rules := &compute.Quota{Metric: "FIREWALLS", Limit: s.quotaLimit(Global, "FIREWALLS"), Usage: s.rulesIn(name)}
	return &compute.Project{Kind: "compute#project", Name: name, Quotas: []*compute.Quota{rules}}, nil
}

// rulesIn counts the firewall rules of a project.
func (s *Server) rulesIn(project string) (n float64) {
	for _, f := range s.firewalls {
		if f.project() == project && f.deleted.IsZero() {
			n++
		}
	}
	return n
}

// usage returns how much of each quota the instances and disks of a region use.
func (s *Server) usage(region string) map[string]float64 {
	used := map[string]float64{}
	for _, i := range s.byName {
		if strings.HasPrefix(i.zone, region+"-") {
			t, _ := s.machineType(i.MachineType)
			s.addInstanceUsage(used, region, t, i.Scheduling.ProvisioningModel == "SPOT", len(i.NetworkInterfaces[0].AccessConfigs))
		}
	}
	for _, d := range s.disksByKey {
		if strings.HasPrefix(d.zone, region+"-") {
			used[diskMetric(d.Type)] += float64(d.SizeGb)
		}
	}
	return used
}

func diskMetric(diskType string) string {
	if strings.HasSuffix(diskType, "pd-standard") || diskType == "" {
		return "DISKS_TOTAL_GB"
	}
	if strings.HasSuffix(diskType, "hyperdisk-balanced") {
		return "HDB_TOTAL_GB"
	}
	return "SSD_TOTAL_GB"
}

func (s *Server) addInstanceUsage(sum map[string]float64, region string, t *compute.MachineType, spot bool, addresses int) {
	sum["INSTANCES"]++
	sum["IN_USE_ADDRESSES"] += float64(addresses)
	metric := "CPUS"
	family, _, _ := strings.Cut(t.Name, "-")
	if m := strings.ToUpper(family) + "_CPUS"; slices.Contains(metrics, m) {
		metric = m
	}
	if spot && s.quotaLimit(region, "PREEMPTIBLE_CPUS") > 0 {
		metric = "PREEMPTIBLE_CPUS"
	}
	sum[metric] += float64(t.GuestCpus)
}

// exceededQuota returns the first quota that the planned instance would exceed, or "".
func (s *Server) exceededQuota(p *insertPlan) string {
	sum := s.usage(p.region)
	before := maps.Clone(sum)
	s.addInstanceUsage(sum, p.region, p.machineType, p.spot, len(p.wanted.NetworkInterfaces[0].AccessConfigs))
	for n, d := range p.wanted.Disks {
		if d.InitializeParams == nil {
			continue // an existing disk is already counted
		}
		sum[diskMetric(d.InitializeParams.DiskType)] += float64(p.diskSizes[n])
	}
	for _, metric := range metrics {
		if sum[metric] > before[metric] && sum[metric] > s.quotaLimit(p.region, metric) {
			return metric
		}
	}
	return ""
}
