package gce

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"

	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// resourceManager serves projects.testIamPermissions, which accepts readOnlyScope but not the scope of Compute Engine (discovery
	// document of cloudresourcemanager v1).
	resourceManager = "https://cloudresourcemanager.googleapis.com"
	readOnlyScope   = "https://www.googleapis.com/auth/cloud-platform.read-only"
	// maxPermissionsResponse limits the size of a testIamPermissions response, in bytes.
	maxPermissionsResponse = 64 << 10
	// newPoolRules is how many firewall rules a small pool takes: two that deny, and one each for the servers and its own machines.
	newPoolRules = 4
)

// Check implements provider.Checker. Without changing anything, it reports whether the project has the permissions, quotas and routes
// that a pool needs. w contains the pool's requirements, and choice its preferred machine type and zone, or nil if Resolve failed.
func (p *Provider) Check(ctx context.Context, w *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var f provider.Findings
	cloud, err := p.open(ctx)
	if err != nil {
		f.Unknown(provider.Permission, "project "+p.project, err.Error())
		return f
	}
	n, err := cloud.findNetwork(ctx, w.GetNetwork().GetSpec())
	p.checkPermissions(ctx, &f, w, requiredFeatures(w, n, choice, p.project))
	cloud.checkQuotas(ctx, &f, w, choice)
	cloud.checkProjectKeys(ctx, &f)
	if err != nil {
		f.Unknown(provider.Route, egressSubject, err.Error())
		return f
	}
	return append(f, cloud.checkEgress(ctx, w, n)...)
}

// requiredFeatures reports, for each feature (a group of IAM permissions), whether the pool requires it. n and choice may be nil.
func requiredFeatures(w *provisionrv1.Wish, n *network, choice *provisionrv1.Choice, project string) map[*permissions.Feature]bool {
	all := map[*permissions.Feature]bool{}
	for _, row := range permissions.GCE {
		all[row.Feature] = row.UsedBy(w)
	}
	legacy := n != nil && len(n.subnets) == 0
	external := wantsPublicIPv4(w) || choice.GetExtra()[ipv6AccessExtra] != ""
	image := w.GetImage()
	named := image.GetId()+image.GetName()+image.GetFamily() != ""
	all[permissions.OwnImages] = named && cmp.Or(projectOf(image.GetId()), image.GetOwner(), project) == project
	all[permissions.PublicAddress] = external && !legacy
	all[permissions.LegacyNetwork] = legacy
	all[permissions.LegacyPublic] = external && legacy
	return all
}

// checkPermissions adds a finding for each permission. Network permissions are tested in the network's project, which differs from the
// provider's with Shared VPC. A missing permission is only a warning if the pool does not need its feature.
func (p *Provider) checkPermissions(ctx context.Context, f *provider.Findings, w *provisionrv1.Wish, needed map[*permissions.Feature]bool) {
	hostProject := projectOf(p.networkLink(w.GetNetwork()))
	byProject := map[string]map[string]permissions.Row{p.project: {}, hostProject: {}}
	for _, row := range permissions.GCE.Checked(w) {
		project := p.project
		if row.Scope == permissions.Network {
			project = hostProject
		}
		for _, name := range row.Names() {
			byProject[project][name] = row
		}
	}
	for _, project := range slices.Sorted(maps.Keys(byProject)) {
		names := slices.Sorted(maps.Keys(byProject[project]))
		granted, err := p.grantedPermissions(ctx, project, names)
		if err != nil {
			f.Unknown(provider.Permission, "project "+project, err.Error())
			continue
		}
		for _, name := range names {
			row := byProject[project][name]
			detail := "needed for " + row.Use
			remedy := "add it to the role of the servers' credentials in project " + project
			// The use of a service account or a shared subnetwork is usually granted on that resource, not on the whole project.
			usesSharedSubnet := project != p.project && strings.HasPrefix(name, "compute.subnetworks.use")
			grantedPerResource := row.Scope == permissions.Named || usesSharedSubnet
			switch {
			case slices.Contains(granted, name):
				f.OK(provider.Permission, name, detail)
			case !needed[row.Feature]:
				f.Warn(provider.Permission, name, detail, remedy)
			case grantedPerResource:
				f.Unknown(provider.Permission, name, detail+"; not granted in all of project "+project+", but perhaps on the resource itself")
			default:
				f.Missing(provider.Permission, name, detail, remedy)
			}
		}
	}
}

// grantedPermissions returns the subset of the named permissions that the credentials have in a project. If the provider has a custom
// endpoint, it calls that host, so that credentials and names meant for another service do not reach Google.
func (p *Provider) grantedPermissions(ctx context.Context, project string, names []string) ([]string, error) {
	verb := "ask Resource Manager for the permissions in project " + project
	endpoint, err := url.Parse(cmp.Or(p.config.Spec.GetCompute().GetUrl(), resourceManager))
	if err != nil {
		return nil, p.classify(verb, err)
	}
	endpoint.Path = "/v1/projects/" + project + ":testIamPermissions"
	list := struct {
		Permissions []string `json:"permissions"`
	}{names}
	body, err := json.Marshal(list)
	if err != nil {
		return nil, p.classify(verb, err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint.String(), bytes.NewReader(body))
	if err != nil {
		return nil, p.classify(verb, err)
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true // the client is not used again
	client, err := p.client(readOnlyScope)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, p.classify(verb, err)
	}
	defer response.Body.Close()
	list.Permissions = nil
	if err = googleapi.CheckResponse(response); err == nil {
		err = json.NewDecoder(io.LimitReader(response.Body, maxPermissionsResponse)).Decode(&list)
	}
	if response.StatusCode == http.StatusForbidden {
		return nil, provider.Errorf(provider.Unauthorized,
			"gce: cannot %s: enable cloudresourcemanager.googleapis.com, and allow the credentials the scope %s",
			verb, readOnlyScope)
	}
	return list.Permissions, p.classify(verb, err)
}

// checkQuotas checks that the quotas of the region and the project have room for the pool's machines that do not exist yet.
func (p connected) checkQuotas(ctx context.Context, f *provider.Findings, w *provisionrv1.Wish,
	choice *provisionrv1.Choice) {
	region, zones, err := p.regionAndZones(ctx, w)
	if err == nil && choice == nil {
		// Resolve may have failed because of a quota, so pick a machine type here in order to report that quota.
		var types []driver.Type
		if types, err = p.findTypes(ctx, w, zones); err == nil {
			choice = &provisionrv1.Choice{Type: types[0].Name, Cpus: types[0].CPUs, Spot: w.GetSpot() != nil}
		}
	}
	var existing int64
	if err == nil {
		existing, err = p.countInstances(ctx, w.GetPool())
	}
	if err != nil {
		f.Unknown(provider.Quota, "region "+p.region, err.Error())
		return
	}
	imageGib := int64(smallestImageGib)
	if image, err := p.findImage(ctx, w); err == nil {
		imageGib = image.DiskSizeGb
	}
	checkRoom := func(quotas map[string]*compute.Quota, metric, where string, more int64) {
		if q := quotas[metric]; q != nil && q.Limit >= 0 {
			f.Room(metric, int64(q.Usage), int64(q.Limit), more, "raise it for "+where+" under IAM & Admin, Quotas")
		}
	}
	newMachines := max(0, int64(max(1, w.GetCount()))-existing)
	quotas := byMetric(region.Quotas)
	perMachine := quotaUsage(quotas, w, imageGib, choice)
	for _, metric := range slices.Sorted(maps.Keys(perMachine)) {
		checkRoom(quotas, metric, "region "+p.region, perMachine[metric]*newMachines)
	}
	hostProject := projectOf(p.networkLink(w.GetNetwork()))
	for _, project := range slices.Compact([]string{p.project, hostProject}) {
		quotas, err := p.projectQuotas(ctx, project)
		if err != nil {
			f.Unknown(provider.Quota, "project "+project, err.Error())
		}
		if project == p.project {
			checkRoom(quotas, "CPUS_ALL_REGIONS", "project "+project, int64(choice.GetCpus())*newMachines)
		}
		if project == hostProject {
			var newRules int64 // a pool that has machines already has its rules
			if existing == 0 {
				newRules = newPoolRules
			}
			checkRoom(quotas, firewallQuota, "project "+project, newRules)
		}
	}
}
