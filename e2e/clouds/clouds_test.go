package clouds

import "testing"

// cloud is a kind of provider that has a test server.
type cloud struct {
	name  string
	start func(*testing.T, uint64) vendor
	// settings are those of a Provider of that kind, in YAML.
	settings string
}

// clouds returns the fake clouds on which this package's tests run. Each grants only the permissions that the manual lists as basic, so
// that an undocumented API call fails. Compute Engine also grants extraGCEPermissions.
func clouds(t *testing.T, extraGCEPermissions ...string) []cloud {
	return []cloud{
		{"aws", newAmazon, "{region: eu-central-1}"},
		{"azure", newMicrosoft, "{subscription: 11111111-2222-3333-4444-555555555555, resourceGroup: provisionr, region: westeurope}"},
		{"gce", newGoogle(t, extraGCEPermissions...), "{project: test-project, region: europe-west3}"},
		{"hetzner", newHetzner, "{region: eu-central}"},
		{"vsphere", newVcenter, `{vcenter: {url: "https://vcenter.test"}}`},
	}
}
