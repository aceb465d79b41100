package gcetest

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
)

// SetPermissions replaces the client's IAM permissions in all projects.
func (s *Server) SetPermissions(granted []string) { s.locked(func() { s.granted = granted }) }

// authorize rejects a call that needs a permission that is not granted. If the permission is also missing from the policy that
// Provisionr documents, authorize records a violation, which fails the test.
func (s *Server) authorize(c *call) *apiError {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range s.requiredPermissions(c) {
		if !slices.Contains(s.documented, name) {
			s.violateLocked("%s needs the permission %s, which `provider policy` does not name", c.method.ID, name)
		}
		if !slices.Contains(s.granted, name) {
			return errorf(403, "forbidden", "Required '%s' permission for 'projects/%s'", name, c.path["project"])
		}
	}
	return nil
}

// requiredPermissions returns the permissions that a call needs, according to "IAM Permissions" in each method's reference. Most are
// named after the method: compute.disks.insert, for example, needs compute.disks.create.
func (s *Server) requiredPermissions(c *call) []string {
	id := c.method.ID
	dot := strings.LastIndexByte(id, '.') + 1
	verbs := map[string]string{"insert": "create", "patch": "update", "aggregatedList": "list", "wait": "get", "getXpnHost": "get"}
	own := []string{id[:dot] + cmp.Or(verbs[id[dot:]], id[dot:])}
	switch {
	case strings.HasPrefix(id, "compute.images.") && publicProject(c.path["project"]):
		return nil
	case strings.HasPrefix(id, "compute.firewalls.") && c.method.HTTPMethod != "GET":
		return append(own, "compute.networks.updatePolicy")
	case balancerPermissions[id] != nil:
		return balancerPermissions[id]
	case id == "compute.images.insert":
		return append(own, "compute.images.setLabels", "compute.disks.useReadOnly")
	case id == "compute.instances.setMetadata":
		if i, _ := s.lookUpInstance(c); i != nil && len(i.ServiceAccounts) > 0 {
			return append(own, "iam.serviceAccounts.actAs")
		}
	case id == "compute.instances.insert":
		var wanted compute.Instance
		_ = c.decode(&wanted) // the handler reports it
		return append(own, s.instancePermissions(&wanted)...)
	}
	return own
}

// publicProject reports whether everybody may use a project's images.
func publicProject(name string) bool { return strings.HasSuffix(name, "-cloud") }

// instancePermissions returns the permissions that the fields of a new instance need
// (https://cloud.google.com/compute/docs/instances/create-start-instance, "Required permissions", and the fields' reference).
func (s *Server) instancePermissions(i *compute.Instance) (all []string) {
	need := func(name string, applies bool) {
		if applies {
			all = append(all, name)
		}
	}
	need("compute.instances.setMetadata", i.Metadata != nil)
	need("compute.instances.setTags", i.Tags != nil)
	need("compute.instances.setLabels", len(i.Labels) > 0)
	need("compute.instances.setServiceAccount", len(i.ServiceAccounts) > 0)
	need("iam.serviceAccounts.actAs", len(i.ServiceAccounts) > 0)
	need("compute.resourcePolicies.use", len(i.ResourcePolicies) > 0)
	for _, nic := range i.NetworkInterfaces {
		need("compute.subnetworks.use", true) // the catalog has no legacy network
		need("compute.subnetworks.useExternalIp", len(nic.AccessConfigs)+len(nic.Ipv6AccessConfigs) > 0)
		need("compute.addresses.use", slices.ContainsFunc(nic.AccessConfigs, func(a *compute.AccessConfig) bool { return a.NatIP != "" }))
	}
	for _, d := range i.Disks {
		need("compute.disks.use", d.Source != "")
		if init := d.InitializeParams; init != nil {
			need("compute.disks.create", true)
			need("compute.disks.setLabels", len(init.Labels) > 0)
			need("compute.images.useReadOnly", init.SourceImage != "" && strings.HasPrefix(s.link(init.SourceImage), s.link("global/")))
		}
	}
	return all
}

// testPermissionsPath matches Resource Manager's projects.testIamPermissions, which the fake serves in addition to Compute Engine's
// methods.
var testPermissionsPath = regexp.MustCompile(`^/v1/projects/[^/]+:testIamPermissions$`)

// testPermissions responds with the subset of the requested permissions that is granted. A request may name at most 100.
func (s *Server) testPermissions(body []byte) (int, any) {
	var asked struct {
		Permissions []string `json:"permissions,omitempty"`
	}
	if err := json.Unmarshal(body, &asked); err != nil || len(asked.Permissions) > 100 {
		return 400, errorf(400, "badRequest", "Request contains an invalid argument.").body()
	}
	s.locked(func() {
		asked.Permissions = slices.DeleteFunc(asked.Permissions, func(name string) bool { return !slices.Contains(s.granted, name) })
	})
	return 200, asked
}
