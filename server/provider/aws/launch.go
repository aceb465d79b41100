package aws

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/smithy-go"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Launch implements provider.Provider. At AWS, the first attempt is a single RunInstances call, made idempotent by its client token.
// Later attempts, and all attempts at a third-party EC2 server, first look for an existing instance of the machine. Kept disks (volumes
// that outlive their machine) are attached once the instance runs, because RunInstances cannot attach existing volumes.
func (p *Provider) Launch(ctx context.Context, launch provider.LaunchRequest) (provider.Instance, error) {
	request := launch.Request
	id := request.GetMachineId()
	if id != "" && request.GetClusterId() != p.config.ClusterID {
		return provider.Instance{}, provider.Errorf(provider.Invalid,
			"cannot launch machine %s: it belongs to cluster %q, not %q", id, request.GetClusterId(), p.config.ClusterID)
	}
	input, err := runInput(request, launch.UserData)
	if err != nil {
		return provider.Instance{}, err
	}
	api, err := p.api(ctx)
	if err != nil {
		return provider.Instance{}, err
	}
	disks, err := api.slotDisks(ctx, request, "")
	if err != nil {
		return provider.Instance{}, err
	}
	instance, err := api.ensureInstance(ctx, request, input)
	if err != nil {
		return provider.Instance{}, err
	}
	if err := api.attachKeptDisks(ctx, request, instance, disks); err != nil {
		return provider.Instance{}, err
	}
	if err := api.associateAddress(ctx, request, instance); err != nil {
		return provider.Instance{}, err
	}
	return instanceOf(instance, id), nil
}

// ensureInstance creates the machine's instance, or returns the instance that an earlier call created.
func (p *connected) ensureInstance(ctx context.Context, request *provisionrv1.LaunchRequest, input *ec2.RunInstancesInput) (types.Instance, error) {
	id := request.GetMachineId()
	operation := "launch machine " + id
	if firstAttempt := request.GetAttempt() <= 1; !firstAttempt || p.thirdParty {
		existing, err := p.clusterInstances(ctx, id)
		if err != nil {
			return types.Instance{}, err
		}
		if at := slices.IndexFunc(existing, alive); at >= 0 {
			return existing[at], nil
		}
		// All of the machine's instances are terminated. On the first attempt they can only come from this same attempt, which must not
		// create a second one.
		if firstAttempt && len(existing) > 0 {
			return types.Instance{}, terminatedError(id, existing[0])
		}
	}
	began := time.Now()
	out, err := p.ec2.RunInstances(ctx, input)
	if p.thirdParty && isTaggingUnsupported(err) {
		// Nothing was created. Only the instance's tags are essential; the others serve to find leftovers.
		input.TagSpecifications = input.TagSpecifications[:1]
		p.warnOnce(ctx, "the server tags instances only: volumes and interfaces that outlive them are not found")
		out, err = p.ec2.RunInstances(ctx, input)
	}
	if err != nil {
		return types.Instance{}, p.launchError(ctx, operation, err)
	}
	if len(out.Instances) != 1 || awssdk.ToString(out.Instances[0].InstanceId) == "" {
		return types.Instance{}, provider.Errorf(provider.Unknown, "cannot %s: the answer has %d instances", operation, len(out.Instances))
	}
	created := out.Instances[0]
	if mayBeReplayed(created, began) {
		if created, err = p.refreshInstance(ctx, created); err != nil {
			return types.Instance{}, err
		}
	}
	if !alive(created) {
		return types.Instance{}, terminatedError(id, created)
	}
	instance := instanceOf(created, id)
	p.recent.add(instance, time.Now())
	p.log.InfoContext(ctx, "instance launched",
		"machine", id, "slot", request.GetSlot(), "instance", instance.ProviderID, "type", created.InstanceType)
	return created, nil
}

// isTaggingUnsupported reports whether a launch failed because the server cannot tag one of the resource types.
func isTaggingUnsupported(err error) bool {
	var api smithy.APIError
	if !errors.As(err, &api) || kindOfCode(api.ErrorCode(), 0) != provider.Invalid {
		return false
	}
	text := strings.ToLower(api.ErrorMessage())
	return strings.Contains(text, "taggable") || strings.Contains(text, "tagspecification") || strings.Contains(text, "tag specification")
}

// launchError classifies a RunInstances error. A reference to a missing resource makes the request invalid, except for a group, which
// may have just been created and not be visible everywhere yet.
func (p *Provider) launchError(ctx context.Context, operation string, err error) error {
	classified := p.classify(ctx, operation, err)
	code, _ := codeOf(err)
	switch {
	case code == codeNoSpotRole:
		return provider.Errorf(provider.NoCapacity, "%w; allow iam:CreateServiceLinkedRole, or run `aws iam create-service-linked-role "+
			"--aws-service-name spot.amazonaws.com` once", classified)
	case hasCode(err, "IdempotentParameterMismatch"):
		return provider.Errorf(provider.Unknown,
			"cannot %s: an earlier call for this attempt had other parameters, and may have made an instance: %s", operation, code)
	case hasCode(err, "IdempotentInstanceTerminated"):
		return provider.Errorf(provider.Unknown, "cannot %s: its instance was terminated: %s", operation, code)
	case strings.HasPrefix(code, "InvalidGroup"):
		return provider.Reclassify(classified, provider.Unknown, provider.NotFound)
	}
	return provider.InvalidIfMissing(classified)
}

// mayBeReplayed reports whether a RunInstances response may be the replay of an earlier call with the same client token. An instance
// that this call created would be pending, with a launch time after the call began, allowing for clock skew.
func mayBeReplayed(i types.Instance, began time.Time) bool {
	const skew = 10 * time.Second
	isPending := i.State != nil && i.State.Name == types.InstanceStateNamePending
	launchedEarlier := i.LaunchTime != nil && i.LaunchTime.Before(began.Add(-skew))
	return !isPending || launchedEarlier
}

// refreshInstance reads an instance's current state, because a replayed response may describe the instance as it was at launch. It
// returns i unchanged if the instance is too new to be listed.
func (p *connected) refreshInstance(ctx context.Context, i types.Instance) (types.Instance, error) {
	listed, err := p.instancesByID(ctx, awssdk.ToString(i.InstanceId))
	switch {
	case err != nil:
		return i, err
	case len(listed) == 1:
		return listed[0], nil
	}
	// EC2 does not list the instance yet, or has dropped it an hour after termination.
	if i.LaunchTime != nil && time.Since(*i.LaunchTime) > consistencyWindow {
		return i, provider.Errorf(provider.Unknown, "instance %s was terminated some time ago", awssdk.ToString(i.InstanceId))
	}
	return i, nil
}

// alive reports whether an instance is neither terminated nor shutting down for termination.
func alive(i types.Instance) bool {
	if i.State == nil {
		return true
	}
	return i.State.Name != types.InstanceStateNameTerminated && i.State.Name != types.InstanceStateNameShuttingDown
}

func terminatedError(machineID string, i types.Instance) error {
	return provider.Errorf(provider.Unknown, "cannot launch machine %s: its instance %s was terminated%s",
		machineID, awssdk.ToString(i.InstanceId), terminationReason(i))
}

// terminationReason returns why EC2 terminated an instance, as a suffix such as ": Client.VolumeLimitExceeded: Volume limit exceeded".
func terminationReason(i types.Instance) string {
	if i.StateReason == nil {
		return ""
	}
	code, text := awssdk.ToString(i.StateReason.Code), awssdk.ToString(i.StateReason.Message)
	if !strings.HasPrefix(text, code) { // the message usually begins with the code
		text = strings.TrimSuffix(code+": "+text, ": ")
	}
	if text == "" {
		return ""
	}
	return ": " + text
}

// instanceOf converts an EC2 instance to a provider.Instance. It takes the machine ID as an argument, because a RunInstances response
// may omit the tags. An instance that is shutting down still exists, and is reported as stopped.
func instanceOf(i types.Instance, machineID string) provider.Instance {
	instance := provider.Instance{MachineID: machineID, ProviderID: awssdk.ToString(i.InstanceId), State: provider.Stopped}
	if i.State != nil {
		switch i.State.Name {
		case types.InstanceStateNamePending:
			instance.State = provider.Starting
		case types.InstanceStateNameRunning:
			instance.State = provider.Running
		case types.InstanceStateNameTerminated:
			instance.State = provider.Gone
		}
	}
	instance.Address, _ = netip.ParseAddr(awssdk.ToString(i.PrivateIpAddress)) // the zero Addr if there is no address
	instance.Public, _ = netip.ParseAddr(awssdk.ToString(i.PublicIpAddress))
	for _, n := range i.NetworkInterfaces {
		// Only the primary interface supplies the IPv6 address.
		if n.Attachment != nil && awssdk.ToInt32(n.Attachment.DeviceIndex) != 0 {
			continue
		}
		for _, ipv6 := range n.Ipv6Addresses {
			if a, err := netip.ParseAddr(awssdk.ToString(ipv6.Ipv6Address)); err == nil {
				instance.Address6 = a
				return instance
			}
		}
	}
	return instance
}
