package aws

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// typePageSize is the maximum page size of DescribeInstanceTypes.
	typePageSize = 100
	// defaultMinMemoryMiB is the minimum memory if the pool specifies none.
	defaultMinMemoryMiB = 1024
	// maxBurstableCPUs is the largest number of CPUs for which a machine is assumed to be mostly idle, and so suited to a burstable
	// type.
	maxBurstableCPUs = 2
	// The approximate price of a processor, and of a burstable type per GiB, relative to one GiB of memory. Derived from the on-demand
	// prices of c5, m5, r5 and t3a, and likewise of c6g, m6g, r6g and t4g (aws.amazon.com/ec2/pricing/on-demand).
	cpuPrice, burstablePrice = 9, 2.5
)

// findTypes returns the instance types that meet a pool's requirements (the wish), in order of preference.
func (p *connected) findTypes(ctx context.Context, w *provisionrv1.Wish) ([]driver.Type, error) {
	all, err := p.instanceTypes(ctx)
	if err != nil {
		return nil, err
	}
	h := w.GetHardware()
	var catalogue []driver.Type
	for _, info := range all {
		catalogue = append(catalogue, typeOf(info, w))
	}
	if len(all) == 0 { // The server lists no types, so assume that the types that the pool names exist and are large enough.
		for _, name := range h.GetTypes() {
			t := typeOf(types.InstanceTypeInfo{InstanceType: types.InstanceType(name)}, w)
			t.CPUs, t.MemoryMiB = h.GetCpus(), h.GetMemoryMib()
			catalogue = append(catalogue, t)
		}
	}
	return driver.PickTypes(catalogue, h)
}

// instanceTypes returns all instance types of the region, or nil if the server does not implement the action.
func (p *connected) instanceTypes(ctx context.Context) ([]types.InstanceTypeInfo, error) {
	return provider.Cached(ctx, &p.cache, "types", catalogTTL, func() ([]types.InstanceTypeInfo, error) {
		var all []types.InstanceTypeInfo
		pages := ec2.NewDescribeInstanceTypesPaginator(p.ec2, &ec2.DescribeInstanceTypesInput{MaxResults: awssdk.Int32(typePageSize)})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx)
			if p.unimplemented(ctx, err, "instance types are taken as the pool names them") {
				return nil, nil
			}
			if err != nil {
				return nil, p.classify(ctx, "list instance types", err)
			}
			all = append(all, page.InstanceTypes...)
		}
		return all, nil
	})
}

// typesWithoutEncryption returns the names of those of the given types that EC2 reports as unable to attach encrypted volumes.
func (p *connected) typesWithoutEncryption(ctx context.Context, among []driver.Type) (names []string, _ error) {
	all, err := p.instanceTypes(ctx)
	for _, info := range all {
		name := string(info.InstanceType)
		unable := info.EbsInfo != nil && info.EbsInfo.EncryptionSupport == types.EbsEncryptionSupportUnsupported
		if unable && slices.ContainsFunc(among, func(t driver.Type) bool { return t.Name == name }) {
			names = append(names, name)
		}
	}
	return names, err
}

// typeOf converts an EC2 instance type to a driver.Type, with its suitability and estimated cost for a pool's requirements. Attributes
// that a third-party server omits do not disqualify the type.
func typeOf(info types.InstanceTypeInfo, w *provisionrv1.Wish) driver.Type {
	h := w.GetHardware()
	t := driver.Type{
		MachineType: provider.MachineType{Name: string(info.InstanceType), Architecture: provider.Architecture(h), Unfit: unfitReason(info, h)},
		NoSpot:      !emptyOrContains(info.SupportedUsageClasses, types.UsageClassTypeSpot),
		NoOnDemand:  !emptyOrContains(info.SupportedUsageClasses, types.UsageClassTypeOnDemand),
	}
	if info.VCpuInfo != nil {
		t.CPUs = uint32(max(0, awssdk.ToInt32(info.VCpuInfo.DefaultVCpus)))
	}
	if info.MemoryInfo != nil {
		t.MemoryMiB = uint32(max(0, awssdk.ToInt64(info.MemoryInfo.SizeInMiB)))
	}
	unavailable := t.NoOnDemand
	if w.GetSpot() != nil {
		unavailable = t.NoSpot
	}
	tooSmall := t.MemoryMiB < cmp.Or(h.GetMemoryMib(), defaultMinMemoryMiB)
	// A Special type is chosen only if the pool names it.
	t.Special = isSpecialPurpose(info) || unavailable || tooSmall
	// The pool needs IPv6 and the type lacks it, so offer the type neither as spot nor on demand.
	if w.GetPlacement().GetIpv6() && info.NetworkInfo != nil && !awssdk.ToBool(info.NetworkInfo.Ipv6Supported) {
		t.NoSpot, t.NoOnDemand = true, true
	}
	// The API has no prices, so estimate them. Rank types with instance storage last, because it costs extra. Also rank burstable
	// types last for larger machines, which are expected to be busy.
	gib := float64(t.MemoryMiB) / 1024
	burstable := awssdk.ToBool(info.BurstablePerformanceSupported)
	t.Rank = []float64{driver.LastIf(awssdk.ToBool(info.InstanceStorageSupported)), driver.LastIf(burstable && h.GetCpus() > maxBurstableCPUs)}
	t.Cost = cpuPrice*float64(t.CPUs) + gib
	if burstable {
		t.Cost = burstablePrice * gib
	}
	return t
}

// isSpecialPurpose reports whether a type is never chosen by default. Mac instances are billed by the day and need dedicated hosts.
func isSpecialPurpose(t types.InstanceTypeInfo) bool {
	previousGeneration := t.CurrentGeneration != nil && !*t.CurrentGeneration
	old := previousGeneration || t.Hypervisor == types.InstanceTypeHypervisorXen
	accelerated := t.GpuInfo != nil || t.FpgaInfo != nil || t.NeuronInfo != nil ||
		t.InferenceAcceleratorInfo != nil || t.MediaAcceleratorInfo != nil
	return old || accelerated || awssdk.ToBool(t.BareMetal) || strings.HasPrefix(string(t.InstanceType), "mac")
}

// unfitReason returns why an instance type cannot provide the hardware, apart from its CPU count and memory, or "" if it can.
func unfitReason(t types.InstanceTypeInfo, h *provisionrv1.Hardware) string {
	goarch := provider.Architecture(h)
	disks := int32(1 + len(h.GetDisks())) // including the root disk
	maxVolumes := awssdk.ToInt32(cmp.Or(t.EbsInfo, &types.EbsInfo{}).MaximumEbsAttachments)
	switch {
	case t.ProcessorInfo != nil && !emptyOrContains(t.ProcessorInfo.SupportedArchitectures, types.ArchitectureType(ec2Architecture(goarch))):
		return "it is not for " + goarch
	case maxVolumes > 0 && disks > maxVolumes:
		return fmt.Sprintf("it attaches %d volumes, but the root disk and hardware.disks are %d: use fewer disks or another type",
			maxVolumes, disks)
	case !emptyOrContains(t.SupportedRootDeviceTypes, types.RootDeviceTypeEbs),
		!emptyOrContains(t.SupportedVirtualizationTypes, types.VirtualizationTypeHvm):
		return "it cannot boot hvm images from ebs"
	}
	return ""
}

// emptyOrContains reports whether the list is empty or contains the value.
func emptyOrContains[T comparable](all []T, value T) bool {
	return len(all) == 0 || slices.Contains(all, value)
}

// offerings returns the types offered in each zone, or nil if the server does not report them.
func (p *connected) offerings(ctx context.Context) (map[string]map[string]bool, error) {
	return provider.Cached(ctx, &p.cache, "offerings", catalogTTL, func() (map[string]map[string]bool, error) {
		zones := map[string]map[string]bool{}
		pages := ec2.NewDescribeInstanceTypeOfferingsPaginator(p.ec2, &ec2.DescribeInstanceTypeOfferingsInput{
			LocationType: types.LocationTypeAvailabilityZone, MaxResults: awssdk.Int32(pageSize),
		})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx)
			if p.unimplemented(ctx, err, "every type counts as offered in every zone") {
				return nil, nil
			}
			if err != nil {
				return nil, p.classify(ctx, "list instance type offerings", err)
			}
			for _, o := range page.InstanceTypeOfferings {
				zone := awssdk.ToString(o.Location)
				if o.LocationType != types.LocationTypeAvailabilityZone {
					continue
				}
				if zones[zone] == nil {
					zones[zone] = map[string]bool{}
				}
				zones[zone][string(o.InstanceType)] = true
			}
		}
		return zones, nil
	})
}
