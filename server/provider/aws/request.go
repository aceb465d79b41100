package aws

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// defaultVolume is the default type of data disks, and of root disks that set IOPS or throughput.
const defaultVolume = types.VolumeTypeGp3

// optional returns a pointer to v, or nil for the zero value, which the request then leaves out.
func optional[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return &v
}

// enumStrings converts the values of an SDK enumeration to strings.
func enumStrings[T ~string](values []T) (all []string) {
	for _, v := range values {
		all = append(all, string(v))
	}
	return all
}

// clientToken returns the idempotency token of a launch attempt. EC2 allows at most 64 characters.
func clientToken(r *provisionrv1.LaunchRequest) string {
	if r.GetAttempt() > 1 {
		return r.GetMachineId() + "-" + strconv.FormatUint(uint64(r.GetAttempt()), 10)
	}
	return r.GetMachineId()
}

// runInput builds the RunInstances request for a machine. It is a pure function, because a retried launch must send the same bytes. All
// errors have the kind Invalid.
func runInput(r *provisionrv1.LaunchRequest, userData []byte) (*ec2.RunInstancesInput, error) {
	if err := (provider.LaunchRequest{Request: r, UserData: userData}).Check(userDataLimit); err != nil {
		return nil, err
	}
	choice, placement := r.GetChoice(), r.GetPlacement()
	tags := machineTags(r)
	refuse := func(format string, args ...any) (*ec2.RunInstancesInput, error) {
		return nil, provider.Errorf(provider.Invalid, "cannot launch machine "+r.GetMachineId()+": "+format, args...)
	}
	switch {
	case choice.GetImage() == "" || choice.GetType() == "":
		return refuse("the request has no choice of image and type")
	case len(tags) >= tagLimit:
		return refuse("%d labels are too many for tags", len(r.GetLabels()))
	}
	devices, err := blockDevices(r)
	if err != nil {
		return refuse("%w", err)
	}
	input := &ec2.RunInstancesInput{
		ClientToken:         awssdk.String(clientToken(r)),
		MinCount:            awssdk.Int32(1),
		MaxCount:            awssdk.Int32(1),
		ImageId:             awssdk.String(choice.GetImage()),
		InstanceType:        types.InstanceType(choice.GetType()),
		UserData:            awssdk.String(base64.StdEncoding.EncodeToString(userData)),
		KeyName:             optional(placement.GetKeyPair()),
		BlockDeviceMappings: devices,
		NetworkInterfaces:   []types.InstanceNetworkInterfaceSpecification{networkInterface(r)},
		TagSpecifications:   tagSpecifications(r, tags),
		// With IMDSv2 and the default hop limit of 1, only the instance itself can read its metadata; forwarded requests cannot.
		MetadataOptions: &types.InstanceMetadataOptionsRequest{
			HttpEndpoint: types.InstanceMetadataEndpointStateEnabled, HttpTokens: types.HttpTokensStateRequired,
			HttpPutResponseHopLimit: awssdk.Int32(int32(max(1, placement.GetMetadataHops()))),
		},
	}
	if r.GetForImage() {
		input.InstanceInitiatedShutdownBehavior = types.ShutdownBehaviorStop
	}
	if name := placement.GetIdentity(); strings.HasPrefix(name, "arn:") {
		input.IamInstanceProfile = &types.IamInstanceProfileSpecification{Arn: awssdk.String(name)}
	} else if name != "" {
		input.IamInstanceProfile = &types.IamInstanceProfileSpecification{Name: awssdk.String(name)}
	}
	zoneWithoutSubnet := choice.GetSubnet() == "" && choice.GetZone() != ""
	if placement.GetGroup() != "" || zoneWithoutSubnet {
		input.Placement = &types.Placement{GroupName: optional(placement.GetGroup()), AvailabilityZone: optional(choice.GetZone())}
	}
	if choice.GetSpot() {
		options := &types.SpotMarketOptions{
			SpotInstanceType: types.SpotInstanceTypeOneTime, InstanceInterruptionBehavior: types.InstanceInterruptionBehaviorTerminate,
			MaxPrice: optional(choice.GetMaxPrice()),
		}
		input.InstanceMarketOptions = &types.InstanceMarketOptionsRequest{MarketType: types.MarketTypeSpot, SpotOptions: options}
	}
	return input, nil
}

// networkInterface returns the machine's only interface. It always sets AssociatePublicIpAddress, to override the subnet's default.
func networkInterface(r *provisionrv1.LaunchRequest) types.InstanceNetworkInterfaceSpecification {
	n := types.InstanceNetworkInterfaceSpecification{
		DeviceIndex:              awssdk.Int32(0),
		SubnetId:                 optional(r.GetChoice().GetSubnet()),
		PrivateIpAddress:         optional(r.GetAddress()),
		DeleteOnTermination:      awssdk.Bool(true),
		AssociatePublicIpAddress: awssdk.Bool(r.GetPlacement().GetPublicAddress()),
		Groups:                   r.GetChoice().GetGroups(), // if empty, EC2 uses the default group, which admits only its members
	}
	if r.GetPlacement().GetIpv6() {
		n.Ipv6AddressCount = awssdk.Int32(1)
	}
	return n
}

func tagSpecifications(r *provisionrv1.LaunchRequest, tags []types.Tag) []types.TagSpecification {
	volumes := tags
	if keepsLaunchVolume(r) {
		volumes = append(slices.Clone(tags), types.Tag{Key: awssdk.String(tagKeep), Value: awssdk.String("true")})
	}
	all := []types.TagSpecification{
		{ResourceType: types.ResourceTypeInstance, Tags: tags},
		{ResourceType: types.ResourceTypeVolume, Tags: volumes},
		{ResourceType: types.ResourceTypeNetworkInterface, Tags: tags},
	}
	if r.GetChoice().GetSpot() {
		all = append(all, types.TagSpecification{ResourceType: types.ResourceTypeSpotInstancesRequest, Tags: tags})
	}
	return all
}

// keepsLaunchVolume reports whether any volume that RunInstances creates must outlive the instance.
func keepsLaunchVolume(r *provisionrv1.LaunchRequest) bool {
	for i, d := range r.GetHardware().GetDisks() {
		if d.GetKeep() && !isSlotDisk(r, i) {
			return true
		}
	}
	return r.GetHardware().GetRootDisk().GetKeep()
}

// isSlotDisk reports whether the data disk at index i belongs to the machine's slot (its stable identity in the pool) and passes from
// one machine to the next. Such a disk is created and attached separately from the instance. Legacy requests, from before disks
// belonged to slots, have no such disks.
func isSlotDisk(r *provisionrv1.LaunchRequest, i int) bool {
	return slices.Contains(r.GetKeptDisks(), uint32(i+1))
}

// blockDevices returns the root disk, with the pool's settings overriding the image's mapping, and the additional disks except those
// that belong to the slot.
func blockDevices(r *provisionrv1.LaunchRequest) ([]types.BlockDeviceMapping, error) {
	choice, h := r.GetChoice(), r.GetHardware()
	if err := checkDisks(h); err != nil {
		return nil, err
	}
	var all []types.BlockDeviceMapping
	if device := choice.GetRootDevice(); device != "" {
		root := ebsSettings(h.GetRootDisk(), choice)
		if size := choice.GetExtra()[extraRootGiB]; size != "" {
			gib, err := strconv.ParseInt(size, 10, 32)
			if err != nil || gib <= 0 {
				return nil, fmt.Errorf("the choice has a root disk of %q GiB", size)
			}
			root.VolumeSize = awssdk.Int32(int32(gib))
		}
		all = append(all, types.BlockDeviceMapping{DeviceName: awssdk.String(device), Ebs: root})
	} else if h.GetRootDisk() != nil || h.GetDiskGib() > 0 {
		return nil, fmt.Errorf("the choice does not name the image's root device")
	}
	for i, d := range h.GetDisks() {
		if !isSlotDisk(r, i) {
			all = append(all, types.BlockDeviceMapping{DeviceName: awssdk.String(deviceName(i)), Ebs: dataVolume(d, choice)})
		}
	}
	return all, nil
}

// dataVolume returns the volume of a data disk.
func dataVolume(d *provisionrv1.Disk, choice *provisionrv1.Choice) *types.EbsBlockDevice {
	volume := ebsSettings(d, choice)
	volume.VolumeSize = awssdk.Int32(int32(d.GetSizeGib()))
	volume.VolumeType = cmp.Or(volume.VolumeType, defaultVolume)
	return volume
}

// ebsSettings returns a disk's EBS settings, except for its size.
func ebsSettings(d *provisionrv1.Disk, choice *provisionrv1.Choice) *types.EbsBlockDevice {
	volume := &types.EbsBlockDevice{
		DeleteOnTermination: awssdk.Bool(!d.GetKeep()),
		VolumeType:          types.VolumeType(d.GetType()),
		Iops:                optional(int32(d.GetIops())),
		Throughput:          optional(int32(d.GetThroughputMibps())),
		KmsKeyId:            optional(d.GetKey()),
		// Never send Encrypted=false, because EC2 rejects it for images whose snapshots are encrypted.
		Encrypted: optional(d.GetEncrypted() || d.GetKey() != "" || choice.GetExtra()[extraEncrypt] != ""),
	}
	if volume.Iops != nil || volume.Throughput != nil {
		volume.VolumeType = cmp.Or(volume.VolumeType, defaultVolume)
	}
	return volume
}

// deviceName returns the device of a data disk: /dev/sdf to /dev/sdp are what EC2 recommends, and /dev/xvdba to /dev/xvdbz are free
// as well ("Device names for volumes on Amazon EC2 instances", EC2 User Guide).
func deviceName(i int) string {
	const recommended = 'p' - 'f' + 1
	if i < recommended {
		return "/dev/sd" + string(rune('f'+i))
	}
	return "/dev/xvdb" + string(rune('a'+i-recommended))
}

// disksLimit is the maximum number of data disks: the number of names that deviceName can return.
const disksLimit = 11 + 26

// checkDisks returns an Invalid error if there are too many disks, a data disk has no size, or a volume type is unknown.
func checkDisks(h *provisionrv1.Hardware) error {
	if len(h.GetDisks()) > disksLimit {
		return provider.Errorf(provider.Invalid, "%d disks are more than %d", len(h.GetDisks()), disksLimit)
	}
	for i, d := range h.GetDisks() {
		if d.GetSizeGib() == 0 {
			return provider.Errorf(provider.Invalid, "disk %d has no size", i+1)
		}
	}
	known := enumStrings(types.VolumeType("").Values())
	for _, d := range provider.AllDisks(h) {
		if t := d.GetType(); t != "" && !slices.Contains(known, t) {
			return provider.Errorf(provider.Invalid, "there is no volume type %q%s", t, provider.SuggestOrList(t, known))
		}
	}
	return nil
}
