package gcetest

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/api/compute/v1"
)

// Limits of an instance's metadata (https://cloud.google.com/compute/docs/metadata/setting-custom-metadata, size
// limitations) and of labels (https://cloud.google.com/compute/docs/labeling-resources, requirements) and tags
// (https://cloud.google.com/vpc/docs/add-remove-network-tags, restrictions).
const (
	maxMetadataValue = 256 << 10
	maxMetadata      = 512 << 10
	maxLabels        = 64
	maxTags          = 64
)

var (
	rfc1035Name = regexp.MustCompile(`^[a-z]([-a-z0-9]{0,61}[a-z0-9])?$`)
	labelKey    = regexp.MustCompile(`^[\p{Ll}\p{Lo}][\p{Ll}\p{Lo}\p{N}_-]{0,62}$`)
	labelValue  = regexp.MustCompile(`^[\p{Ll}\p{Lo}\p{N}_-]{0,63}$`)
	metaKey     = regexp.MustCompile(`^[a-zA-Z0-9-_]{1,128}$`)
	customType  = regexp.MustCompile(`^(n1|n2|n2d|e2)-custom-([0-9]+)-([0-9]+)$|^custom-([0-9]+)-([0-9]+)$`)
)

// planInsert validates an instances.insert request, and resolves its machine type, subnetwork and disk sizes.
func (s *Server) planInsert(zone string, wanted *compute.Instance) (*insertPlan, *apiError) {
	region := zone[:strings.LastIndex(zone, "-")]
	p := &insertPlan{wanted: wanted, zone: zone, region: region}
	if !rfc1035Name.MatchString(wanted.Name) {
		return nil, invalid("resource.name", "'%s'. Must be a match of regex '%s'", wanted.Name, rfc1035Name)
	}
	if wanted.MachineType == "" {
		return nil, errorf(400, "required", "Required field 'resource.machineType' not specified")
	}
	link := s.link(wanted.MachineType)
	var ok bool
	if p.machineType, ok = s.machineType(link); !ok || !strings.HasPrefix(link, s.link("zones/"+zone+"/")) {
		return nil, invalid("resource.machineType", "'%s'. The referenced resource does not exist.", wanted.MachineType)
	}
	for _, check := range []func() *apiError{
		func() *apiError { return checkLabels("resource.labels", wanted.Labels) },
		func() *apiError { return checkMetadata(wanted.Metadata) },
		func() *apiError { return checkTags(wanted.Tags) },
		func() *apiError { return s.checkScheduling(p) },
		func() *apiError { return s.checkNetwork(p) },
		func() *apiError { return s.checkDisks(p) },
	} {
		if apiErr := check(); apiErr != nil {
			return nil, apiErr
		}
	}
	if shielded := wanted.ShieldedInstanceConfig; s.config.RequireShielded && (shielded == nil || !shielded.EnableSecureBoot) {
		return nil, errorf(412, "conditionNotMet", "Constraint constraints/compute.requireShieldedVm violated for project projects/%s.",
			s.project)
	}
	if len(wanted.ServiceAccounts) > 1 {
		return nil, invalid("resource.serviceAccounts", "At most one service account is supported")
	}
	for _, policy := range wanted.ResourcePolicies {
		if _, ok := find(s.policies, s.link(policy), policyLink); !ok {
			return nil, notFound(s.link(policy))
		}
	}
	if h := wanted.Hostname; h != "" {
		for label := range strings.SplitSeq(h, ".") {
			if !regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`).MatchString(label) || !strings.Contains(h, ".") || len(h) > 253 {
				return nil, invalid("resource.hostname", "'%s'. Must be a fully qualified domain name", h)
			}
		}
	}
	return p, nil
}

func (s *Server) machineType(link string) (*compute.MachineType, bool) {
	if t, ok := find(s.machineTypes, link, typeLink); ok {
		return t, true
	}
	// Custom types exist without being listed.
	base, name := link[:strings.LastIndex(link, "/")+1], link[strings.LastIndex(link, "/")+1:]
	m := customType.FindStringSubmatch(name)
	if m == nil {
		return nil, false
	}
	var cpus, memory int64
	_, _ = fmt.Sscan(m[2]+m[4], &cpus)
	_, _ = fmt.Sscan(m[3]+m[5], &memory)
	parts := strings.Split(base, "/")
	return &compute.MachineType{
		Kind: "compute#machineType", Id: 1, Name: name, GuestCpus: cpus, MemoryMb: memory, Architecture: "X86_64", SelfLink: link,
		Zone: parts[len(parts)-3],
	}, cpus > 0 && memory >= 1024 && memory%256 == 0
}

func checkLabels(field string, labels map[string]string) *apiError {
	if len(labels) > maxLabels {
		return invalid(field, "At most %d labels are allowed", maxLabels)
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		switch value := labels[key]; {
		case !labelKey.MatchString(key), len(key) > 128:
			return invalid(field, "label key '%s' violates format constraints", key)
		case !labelValue.MatchString(value), len(value) > 128:
			return invalid(field, "label value '%s' violates format constraints", value)
		}
	}
	return nil
}

func checkMetadata(m *compute.Metadata) *apiError {
	if m == nil {
		return nil
	}
	total, seen := 0, map[string]bool{}
	for _, item := range m.Items {
		if item.Key == "serial-port-enable" {
			return errorf(412, "conditionNotMet", "Constraint constraints/compute.disableSerialPortAccess violated for project")
		}
		value := ""
		if item.Value != nil {
			value = *item.Value
		}
		total += len(item.Key) + len(value)
		switch {
		case !metaKey.MatchString(item.Key):
			return invalid("resource.metadata.items.key", "'%s'. Must be a match of regex '%s'", item.Key, metaKey)
		case seen[item.Key]:
			return invalid("resource.metadata", "'%s'. Duplicate key", item.Key)
		case len(value) > maxMetadataValue:
			return invalid("resource.metadata.items.value", "Value for key '%s' is too large: maximum size %d", item.Key, maxMetadataValue)
		case !utf8.ValidString(value):
			return invalid("resource.metadata.items.value", "Value for key '%s' is no UTF-8", item.Key)
		}
		seen[item.Key] = true
	}
	if total > maxMetadata {
		return invalid("resource.metadata", "Metadata is too large: maximum size %d", maxMetadata)
	}
	return nil
}

func checkTags(tags *compute.Tags) *apiError {
	if tags == nil {
		return nil
	}
	if len(tags.Items) > maxTags {
		return invalid("resource.tags", "At most %d tags are allowed", maxTags)
	}
	for _, tag := range tags.Items {
		if !rfc1035Name.MatchString(tag) {
			return invalid("resource.tags.items", "'%s'. Must be a match of regex '%s'", tag, rfc1035Name)
		}
	}
	return nil
}

func (s *Server) checkScheduling(p *insertPlan) *apiError {
	scheduling := p.wanted.Scheduling
	if len(p.machineType.Accelerators) > 0 && (scheduling == nil || scheduling.OnHostMaintenance != "TERMINATE") {
		return invalid("resource.scheduling", "Instances with guest accelerators do not support live migration.")
	}
	if scheduling == nil {
		return nil
	}
	p.spot = scheduling.ProvisioningModel == "SPOT" || scheduling.Preemptible
	switch {
	case p.spot && scheduling.AutomaticRestart != nil && *scheduling.AutomaticRestart:
		return invalid("resource.scheduling", "Scheduling must have preemptible be false when AutomaticRestart is true")
	case p.spot && scheduling.OnHostMaintenance == "MIGRATE":
		return invalid("resource.scheduling", "Scheduling must have preemptible be false when OnHostMaintenance isn't TERMINATE")
	case !p.spot && scheduling.InstanceTerminationAction != "":
		return invalid("resource.scheduling.instanceTerminationAction", "Instance termination action cannot be set for STANDARD provisioning model")
	}
	return nil
}

func (s *Server) checkNetwork(p *insertPlan) *apiError {
	if len(p.wanted.NetworkInterfaces) == 0 {
		return errorf(400, "required", "Required field 'resource.networkInterfaces' not specified: at least one network interface is required")
	}
	nic := p.wanted.NetworkInterfaces[0]
	network := s.link("global/networks/default")
	if nic.Network != "" {
		network = s.link(nic.Network)
		if _, ok := find(s.networks, network, networkLink); !ok {
			return notFound(network)
		}
	}
	if nic.Subnetwork != "" {
		subnet, ok := find(s.subnetworks, s.link(nic.Subnetwork), subnetLink)
		switch {
		case !ok:
			return notFound(s.link(nic.Subnetwork))
		case nic.Network != "" && subnet.Network != network:
			return invalid("resource.networkInterfaces[0].subnetwork", "'%s'. Subnetwork is not of the network", nic.Subnetwork)
		case !strings.HasSuffix(subnet.Region, "/regions/"+p.region):
			return invalid("resource.networkInterfaces[0].subnetwork", "'%s'. Subnetwork is of another region", nic.Subnetwork)
		}
		p.subnetwork = subnet
	} else {
		for _, subnet := range s.subnetworks {
			if subnet.Network == network && subnet.Region == s.link("regions/"+p.region) {
				p.subnetwork = subnet
			}
		}
		if n, _ := find(s.networks, network, networkLink); p.subnetwork == nil || !n.AutoCreateSubnetworks {
			return invalid("resource.networkInterfaces[0]", "Subnetwork should be specified for custom subnetmode network")
		}
	}
	if ipv6Only := p.subnetwork.StackType == "IPV6_ONLY"; ipv6Only != (nic.StackType == "IPV6_ONLY") {
		return invalid("resource.networkInterfaces[0].stackType", "'%s'. The subnetwork is %s", nic.StackType, p.subnetwork.StackType)
	}
	if nic.StackType == "IPV4_IPV6" && p.subnetwork.StackType != "IPV4_IPV6" {
		return invalid("resource.networkInterfaces[0].stackType", "'IPV4_IPV6'. The subnetwork has no IPv6 range")
	}
	if len(nic.Ipv6AccessConfigs) > 0 && (p.subnetwork.Ipv6AccessType != "EXTERNAL" || nic.StackType == "IPV4_ONLY") {
		return invalid("resource.networkInterfaces[0].ipv6AccessConfigs", "The interface has no external IPv6 range")
	}
	for _, a := range nic.AccessConfigs {
		if a.NatIP != "" && (!slices.Contains(reservedAddresses(), a.NatIP) || s.userOf(a.NatIP) != "") {
			return invalid("resource.networkInterfaces[0].accessConfigs[0].natIP",
				"'%s'. The specified external IP address was not found or is in use", a.NatIP)
		}
	}
	if len(nic.AccessConfigs) > 1 {
		return invalid("resource.networkInterfaces[0].accessConfigs", "At most one access config is supported")
	}
	return nil
}

func (s *Server) checkDisks(p *insertPlan) *apiError {
	if len(p.wanted.Disks) == 0 {
		return errorf(400, "required", "Required field 'resource.disks' not specified: at least one disk is required")
	}
	names := map[string]bool{}
	for n, d := range p.wanted.Disks {
		field := fmt.Sprintf("resource.disks[%d]", n)
		init := d.InitializeParams
		switch {
		case d.Boot != (n == 0):
			return invalid(field+".boot", "The first disk, and no other, must be the boot disk")
		case d.Source != "" && init != nil:
			return invalid(field, "'source' and 'initializeParams' exclude each other")
		case d.Source != "":
			if apiErr := s.checkSource(p, field, d); apiErr != nil {
				return apiErr
			}
			p.diskSizes = append(p.diskSizes, 0)
			continue
		case init == nil:
			return errorf(501, "notImplemented", "%s: a disk must have a source or be new here", field)
		}
		size, minSize := max(d.DiskSizeGb, init.DiskSizeGb), int64(10)
		if n == 0 {
			image, ok := find(s.images, s.link(init.SourceImage), imageLink)
			if !ok {
				return notFound(s.link(init.SourceImage))
			}
			if image.Status != "READY" {
				return errorf(400, "resourceNotReady", "The resource '%s' is not ready", init.SourceImage)
			}
			if image.Architecture != p.machineType.Architecture {
				return invalid(field, "The image's architecture %s is not that of the machine type, %s", image.Architecture,
					p.machineType.Architecture)
			}
			minSize = image.DiskSizeGb
			if size == 0 {
				size = minSize
			}
		}
		if size < minSize {
			return invalid(field+".initializeParams.diskSizeGb", "Requested disk size cannot be smaller than %d GB", minSize)
		}
		if init.DiskType != "" {
			if _, ok := find(s.diskTypes, s.link(init.DiskType), diskTypeLink); !ok || !strings.Contains(s.link(init.DiskType),
				"/zones/"+p.zone+"/") {
				return invalid(field+".initializeParams.diskType", "'%s'. The referenced resource does not exist.", init.DiskType)
			}
		}
		if kind := cmp.Or(init.DiskType[strings.LastIndex(init.DiskType, "/")+1:], "pd-standard"); !attachable(p.machineType.Name, kind) {
			return errorf(400, "badRequest", "[%s] features are not compatible for creating instance.", kind)
		}
		if apiErr := checkLabels(field+".initializeParams.labels", init.Labels); apiErr != nil {
			return apiErr
		}
		name := diskName(p.wanted.Name, n, d)
		if !rfc1035Name.MatchString(name) || names[name] {
			return invalid(field+".initializeParams.diskName", "'%s' is no name or used twice", name)
		}
		names[name] = true
		if s.disksByKey[p.zone+"/disks/"+name] != nil {
			return errorf(409, "alreadyExists", "The resource 'projects/%s/zones/%s/disks/%s' already exists", s.project, p.zone, name)
		}
		p.diskSizes = append(p.diskSizes, size)
	}
	return nil
}

// attachable reports whether a machine type supports a disk type.
func attachable(machineType, disk string) bool {
	switch machineType[:strings.Index(machineType+"-", "-")] {
	case "n4":
		return disk == "hyperdisk-balanced"
	case "c3", "g2":
		return disk != "pd-standard"
	case "e2", "n1", "n2", "t2a":
		return disk != "hyperdisk-balanced"
	}
	return true
}

// checkSource returns an error if the existing disk that d.Source names cannot be attached to the new instance.
func (s *Server) checkSource(p *insertPlan, field string, d *compute.AttachedDisk) *apiError {
	link := s.link(d.Source)
	existing := s.disksByKey[strings.TrimPrefix(link, s.link("zones/"))]
	switch {
	case existing == nil:
		return notFound(link)
	case existing.zone != p.zone:
		return invalid(field+".source", "'%s'. The disk and the instance must be in the same zone", link)
	case !attachable(p.machineType.Name, existing.Type[strings.LastIndex(existing.Type, "/")+1:]):
		return errorf(400, "badRequest", "The type of disk '%s' cannot be used by machine type %s.", link, p.machineType.Name)
	case len(existing.Users) > 0:
		return errorf(400, "resourceInUseByAnotherResource", "The disk resource '%s' is already being used by '%s'", link, existing.Users[0])
	}
	return nil
}

func diskName(instance string, n int, d *compute.AttachedDisk) string {
	switch {
	case d.InitializeParams.DiskName != "":
		return d.InitializeParams.DiskName
	case n == 0:
		return instance
	}
	return fmt.Sprintf("%s-%d", instance, n)
}
