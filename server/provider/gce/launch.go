package gce

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// getInstanceFields are the fields requested when getting an instance.
const getInstanceFields = googleapi.Field("id,name,zone,status,labels," +
	"networkInterfaces(networkIP,ipv6Address,ipv6AccessConfigs/externalIpv6),scheduling,resourceStatus")

// shieldedPolicy is the organisation policy that rejects instances without Secure Boot. Reading policies needs additional permissions,
// so Launch detects the policy from the error and retries with Secure Boot. Secure Boot is off by default, because it prevents unsigned
// kernel modules from loading.
const shieldedPolicy = "constraints/compute.requireShieldedVm"

// Launch implements provider.Provider. It creates the machine's instance, attaching any disks kept from the machine that it replaces.
// It is idempotent, because the request ID and the instance name are derived from the launch request.
func (p *Provider) Launch(ctx context.Context, request provider.LaunchRequest) (provider.Instance, error) {
	r := request.Request
	if err := p.checkLaunch(request); err != nil {
		return provider.Instance{}, err
	}
	cloud, err := p.open(ctx)
	if err != nil {
		return provider.Instance{}, err
	}
	if r.GetAttempt() > 1 {
		// The earlier attempt failed, but a stale leader may have repeated it since. Lists may still show the failed instance, so confirm
		// each entry with a direct lookup.
		instances, err := cloud.listInstances(ctx, p.machineFilter(r.GetMachineId()))
		if err != nil {
			return provider.Instance{}, err
		}
		for _, listed := range instances {
			if listed.Labels[machineLabel] != r.GetMachineId() {
				continue
			}
			i, err := cloud.getInstance(ctx, baseName(listed.Zone), listed.Name)
			if err != nil {
				return provider.Instance{}, err
			}
			if i != nil && p.owns(i, r.GetMachineId()) {
				return instanceOf(i), nil
			}
		}
	}
	existingDisks, err := cloud.prepareKeptDisks(ctx, r)
	if err == nil {
		err = cloud.checkAddressFree(ctx, r)
	}
	if err != nil {
		return provider.Instance{}, err
	}
	body := instanceFor(request, existingDisks)
	attempt := strconv.FormatUint(uint64(r.GetAttempt()), 10)
	instance, err := cloud.insert(ctx, r, body, requestID(p.cluster, r.GetMachineId(), attempt))
	if provider.KindOf(err) == provider.Invalid && strings.Contains(err.Error(), shieldedPolicy) {
		body.ShieldedInstanceConfig = &compute.ShieldedInstanceConfig{EnableSecureBoot: true, EnableVtpm: true, EnableIntegrityMonitoring: true}
		return cloud.insert(ctx, r, body, requestID(p.cluster, r.GetMachineId(), attempt, shieldedPolicy))
	}
	return instance, err
}

// insert creates the machine's instance, or finds the one that the same request created.
func (p connected) insert(ctx context.Context, r *provisionrv1.LaunchRequest, body *compute.Instance,
	id string) (provider.Instance, error) {
	zone, name := r.GetChoice().GetZone(), body.Name
	verb := "launch machine " + r.GetMachineId()
	o, err := p.api.Instances.Insert(p.project, zone, body).RequestId(id).Context(ctx).Do()
	if err == nil {
		if o, err = p.awaitOperation(ctx, verb, zone, o); err != nil {
			return provider.Instance{}, err
		}
		err = operationError(verb, o)
	} else if !isConflict(err) {
		return provider.Instance{}, provider.InvalidIfMissing(p.classify(verb, err))
	}
	shouldExist := err == nil || isConflict(err) || alreadyExists(o)
	// Whether the insert succeeded, conflicted or failed, the lookup decides the result.
	found, findErr := p.getInstance(ctx, zone, name)
	switch {
	case findErr != nil:
		return provider.Instance{}, findErr
	case found != nil && !p.owns(found, r.GetMachineId()):
		return provider.Instance{}, provider.Errorf(provider.Invalid,
			"gce: cannot %s: an instance %s that is not ours exists in %s", verb, name, zone)
	case found != nil && shouldExist:
		return instanceOf(found), nil
	// The operation failed but left an instance. Report Unknown, because the original kind may promise that none exists.
	case found != nil:
		return provider.Instance{}, provider.Errorf(provider.Unknown, "%v, but the instance exists", err)
	// The API has replayed an earlier success for the same request ID, whose instance is gone.
	case err == nil:
		return provider.Instance{}, provider.Errorf(provider.Unknown, "gce: cannot %s: it was launched before and was terminated", verb)
	case isConflict(err):
		return provider.Instance{}, provider.Errorf(provider.Unknown,
			"gce: cannot %s: %s or its disk exists in %s, but no such instance is found", verb, name, zone)
	}
	// The operation has failed and there is no instance.
	return provider.Instance{}, err
}

func alreadyExists(o *compute.Operation) bool {
	return o != nil && o.Error != nil && len(o.Error.Errors) > 0 && o.Error.Errors[0].Code == "RESOURCE_ALREADY_EXISTS"
}

func (p *Provider) checkLaunch(request provider.LaunchRequest) error {
	r, c := request.Request, request.Request.GetChoice()
	switch {
	case labelValue(r.GetMachineId()) != r.GetMachineId():
		return provider.Errorf(provider.Invalid, "gce: machine id %q is not a valid label value", r.GetMachineId())
	case r.GetClusterId() != p.cluster:
		return provider.Errorf(provider.Invalid, "gce: machine %s belongs to cluster %q", r.GetMachineId(), r.GetClusterId())
	case c.GetZone() == "" || c.GetType() == "" || c.GetImage() == "":
		return provider.Errorf(provider.Invalid, "gce: machine %s has no choice of zone, type and image", r.GetMachineId())
	case !p.inRegion(c.GetZone()):
		return provider.Errorf(provider.Invalid, "gce: zone %s is not in region %s", c.GetZone(), p.region)
	case !utf8.Valid(request.UserData):
		return provider.Errorf(provider.Invalid, "gce: user-data is not UTF-8 text, as a metadata value must be")
	}
	return request.Check(userDataLimit)
}

// instanceFor returns the body of the insert request. sources contains the URLs of existing disks to attach, by disk number. It is a
// pure function of its arguments.
func instanceFor(request provider.LaunchRequest, sources map[int]string) *compute.Instance {
	r, c := request.Request, request.Request.GetChoice()
	i := &compute.Instance{
		Name: instanceName(r.GetMachineId()), Description: "Provisionr machine " + r.GetSlot(),
		MachineType: "zones/" + c.GetZone() + "/machineTypes/" + c.GetType(),
		Labels:      machineLabels(r), Tags: &compute.Tags{Items: c.GetGroups()},
		Metadata: &compute.Metadata{Items: []*compute.MetadataItems{
			{Key: "startup-script", Value: new(startupScript(r))}, {Key: "user-data", Value: new(string(request.UserData))},
		}},
		NetworkInterfaces: []*compute.NetworkInterface{networkInterface(r)},
		Disks:             attachedDisks(r, sources), Scheduling: scheduling(c),
	}
	if c.GetExtra()[blockKeysExtra] != "" {
		i.Metadata.Items = append(i.Metadata.Items, &compute.MetadataItems{Key: blockKeysItem, Value: new("true")})
	}
	if hostname := strings.ToLower(r.GetFqdn()); strings.Contains(hostname, ".") && len(hostname) <= 253 {
		i.Hostname = hostname
	}
	if r.GetPlacement().GetGroup() != "" {
		i.ResourcePolicies = []string{c.GetExtra()[policyExtra]}
	}
	if identity := r.GetPlacement().GetIdentity(); identity != "" {
		i.ServiceAccounts = []*compute.ServiceAccount{{Email: identity, Scopes: []string{compute.CloudPlatformScope}}}
	}
	return i
}

func networkInterface(r *provisionrv1.LaunchRequest) *compute.NetworkInterface {
	nic := &compute.NetworkInterface{Network: r.GetChoice().GetNetwork(), Subnetwork: r.GetChoice().GetSubnet(), StackType: "IPV4_ONLY"}
	if r.GetPlacement().GetIpv6() {
		nic.StackType = "IPV4_IPV6"
	}
	nic.StackType = cmp.Or(r.GetChoice().GetExtra()[stackExtra], nic.StackType)
	if r.GetPlacement().GetPublicAddress() || r.GetPublicAddress() != "" {
		nic.AccessConfigs = []*compute.AccessConfig{{Name: "External NAT", Type: "ONE_TO_ONE_NAT", NatIP: r.GetPublicAddress()}}
	}
	if r.GetChoice().GetExtra()[ipv6AccessExtra] != "" {
		// External IPv6 supports only the premium tier, whatever the project's default tier is.
		nic.Ipv6AccessConfigs = []*compute.AccessConfig{{Name: "External IPv6", Type: "DIRECT_IPV6", NetworkTier: "PREMIUM"}}
	}
	return nic
}

// scheduling returns the scheduling options. A preempted spot instance is deleted with its disks
// (https://cloud.google.com/compute/docs/instances/create-use-spot).
func scheduling(c *provisionrv1.Choice) *compute.Scheduling {
	if maintenance := c.GetExtra()[maintenanceExtra]; !c.GetSpot() && maintenance != "" {
		return &compute.Scheduling{OnHostMaintenance: maintenance}
	}
	if !c.GetSpot() {
		return nil
	}
	return &compute.Scheduling{
		ProvisioningModel: "SPOT", InstanceTerminationAction: "DELETE", AutomaticRestart: new(false), OnHostMaintenance: "TERMINATE",
		// Without a notice period, the shutdown begins at once and stops the agent before the machine has drained. Only 0 and 120 are
		// allowed.
		PreemptionNoticeDuration: &compute.Duration{Seconds: 120},
	}
}

// attachedDisks returns the root disk followed by the data disks. All are new except those in sources. All are encrypted at rest by the API
// itself (https://cloud.google.com/compute/docs/disks/disk-encryption), so Disk.encrypted needs no setting.
func attachedDisks(r *provisionrv1.LaunchRequest, sources map[int]string) []*compute.AttachedDisk {
	root := newDisk(r, r.GetHardware().GetRootDisk(), 0)
	root.Boot, root.InitializeParams.SourceImage = true, r.GetChoice().GetImage()
	if size := r.GetHardware().GetDiskGib(); size > 0 {
		root.InitializeParams.DiskSizeGb = int64(size)
	}
	all := []*compute.AttachedDisk{root}
	for n, d := range r.GetHardware().GetDisks() {
		if source := sources[n+1]; source != "" {
			all = append(all, &compute.AttachedDisk{DeviceName: deviceName(n + 1), Source: source})
			continue
		}
		all = append(all, newDisk(r, d, n+1))
	}
	return all
}

// newDisk describes disk number n, to be created with the instance. Number 0 is the root disk.
func newDisk(r *provisionrv1.LaunchRequest, d *provisionrv1.Disk, n int) *compute.AttachedDisk {
	c := r.GetChoice()
	init := &compute.AttachedDiskInitializeParams{
		DiskName: fmt.Sprintf("%s-%d", instanceName(r.GetMachineId()), n), DiskSizeGb: int64(d.GetSizeGib()), Labels: machineLabels(r),
		ProvisionedIops: int64(d.GetIops()), ProvisionedThroughput: int64(d.GetThroughputMibps()),
	}
	if kind := cmp.Or(d.GetType(), c.GetExtra()[diskExtra]); kind != "" {
		init.DiskType = "zones/" + c.GetZone() + "/diskTypes/" + kind
	}
	// Without the machine label, a disk that outlives its machine is never deleted as an orphan.
	if d.GetKeep() {
		init.Labels[keptLabel] = init.Labels[machineLabel]
		delete(init.Labels, machineLabel)
	}
	if slices.Contains(r.GetKeptDisks(), uint32(n)) {
		init.DiskName = keptDiskName(r, n)
	}
	attached := &compute.AttachedDisk{AutoDelete: !d.GetKeep(), DeviceName: deviceName(n), InitializeParams: init}
	if d.GetKey() != "" {
		attached.DiskEncryptionKey = &compute.CustomerEncryptionKey{KmsKeyName: d.GetKey()}
	}
	return attached
}

func deviceName(n int) string {
	if n == 0 {
		return "root"
	}
	return fmt.Sprintf("disk-%d", n)
}

// getInstance returns the instance of that name, or nil if there is none.
func (p connected) getInstance(ctx context.Context, zone, name string) (*compute.Instance, error) {
	i, err := p.api.Instances.Get(p.project, zone, name).Fields(getInstanceFields).Context(ctx).Do()
	switch {
	case isNotFound(err, name):
		return nil, nil
	case err != nil:
		return nil, inconclusive(p.classify("look for instance "+name, err))
	}
	i.Zone = cmp.Or(i.Zone, zone)
	return i, nil
}

// owns reports whether an instance is that of a machine of this cluster.
func (p *Provider) owns(i *compute.Instance, machineID string) bool {
	return i.Labels[clusterLabel] == p.cluster && i.Labels[machineLabel] == machineID
}

func (p *Provider) machineFilter(machineID string) string {
	return "(labels." + clusterLabel + "=" + p.cluster + ") (labels." + machineLabel + "=" + machineID + ")"
}
