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

// Launch implements provider.Provider. At AWS a first attempt is a single call, made idempotent by its token. Later attempts, and
// all attempts at a foreign server, first look for an instance to adopt. Kept disks are attached once the instance runs, because
// RunInstances cannot attach existing volumes.
func (p *Provider) Launch(ctx context.Context, launch provider.LaunchRequest) (provider.Instance, error) {
	request := launch.Request
	id := request.GetMachineId()
	if id != "" && request.GetClusterId() != p.config.ClusterID {
		return provider.Instance{}, provider.Errorf(provider.Invalid, "cannot launch machine %s: it belongs to cluster %q, not %q", id, request.GetClusterId(), p.config.ClusterID)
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
	made, err := api.run(ctx, request, input)
	if err != nil {
		return provider.Instance{}, err
	}
	if err := api.attach(ctx, request, made, disks); err != nil {
		return provider.Instance{}, err
	}
	if err := api.associateAddress(ctx, request, made); err != nil {
		return provider.Instance{}, err
	}
	return instanceOf(made, id), nil
}

// run makes the machine's instance, or finds the one that an earlier call has made.
func (p *connected) run(ctx context.Context, request *provisionrv1.LaunchRequest, input *ec2.RunInstancesInput) (types.Instance, error) {
	id := request.GetMachineId()
	doing := "launch machine " + id
	if first := request.GetAttempt() <= 1; !first || p.foreign {
		existing, err := p.describe(ctx, id)
		if err != nil {
			return types.Instance{}, err
		}
		if at := slices.IndexFunc(existing, alive); at >= 0 {
			return existing[at], nil
		}
		if first && len(existing) > 0 {
			return types.Instance{}, terminatedError(id, existing[0])
		}
	}
	began := time.Now()
	out, err := p.ec2.RunInstances(ctx, input)
	if p.foreign && untaggable(err) {
		// Nothing was created. Only the instance's tags are essential; the others serve to find leftovers.
		input.TagSpecifications = input.TagSpecifications[:1]
		p.warnOnce(ctx, "the server tags instances only: volumes and interfaces that outlive them are not found")
		out, err = p.ec2.RunInstances(ctx, input)
	}
	if err != nil {
		return types.Instance{}, p.launchError(ctx, doing, err)
	}
	if len(out.Instances) != 1 || awssdk.ToString(out.Instances[0].InstanceId) == "" {
		return types.Instance{}, provider.Errorf(provider.Unknown, "cannot %s: the answer has %d instances", doing, len(out.Instances))
	}
	made := out.Instances[0]
	if replayed(made, began) {
		if made, err = p.current(ctx, made); err != nil {
			return types.Instance{}, err
		}
	}
	if !alive(made) {
		return types.Instance{}, terminatedError(id, made)
	}
	instance := instanceOf(made, id)
	p.recent.launched(instance, time.Now())
	p.log.InfoContext(ctx, "instance launched", "machine", id, "slot", request.GetSlot(), "instance", instance.ProviderID, "type", made.InstanceType)
	return made, nil
}

// untaggable reports whether a launch failed because the server cannot tag one of the resource types.
func untaggable(err error) bool {
	var api smithy.APIError
	if !errors.As(err, &api) || kindOfCode(api.ErrorCode(), 0) != provider.Invalid {
		return false
	}
	text := strings.ToLower(api.ErrorMessage())
	return strings.Contains(text, "taggable") || strings.Contains(text, "tagspecification") || strings.Contains(text, "tag specification")
}

// launchError classifies a RunInstances error. A reference to a missing resource makes the request invalid, except for a group, which
// may have just been created and not be visible everywhere yet.
func (p *Provider) launchError(ctx context.Context, doing string, err error) error {
	classified := p.classify(ctx, doing, err)
	code, _ := codeOf(err)
	switch {
	case code == codeNoSpotRole:
		return provider.Errorf(provider.NoCapacity, "%w; allow iam:CreateServiceLinkedRole, or run `aws iam create-service-linked-role "+
			"--aws-service-name spot.amazonaws.com` once", classified)
	case hasCode(err, "IdempotentParameterMismatch"):
		return provider.Errorf(provider.Unknown, "cannot %s: an earlier call for this attempt had other parameters, and may have made an instance: %s", doing, code)
	case hasCode(err, "IdempotentInstanceTerminated"):
		return provider.Errorf(provider.Unknown, "cannot %s: its instance was terminated: %s", doing, code)
	case strings.HasPrefix(code, "InvalidGroup"):
		return provider.Reclassify(classified, provider.Unknown, provider.NotFound)
	}
	return provider.InvalidIfMissing(classified)
}

// replayed reports whether the answer may be that of an earlier call with the same token: a new instance is pending and was
// launched after the call began, allowing for clock skew.
func replayed(i types.Instance, began time.Time) bool {
	const skew = 10 * time.Second
	return i.State == nil || i.State.Name != types.InstanceStateNamePending || i.LaunchTime != nil && i.LaunchTime.Before(began.Add(-skew))
}

// current returns an instance's current state, since a replayed answer may describe it at launch.
func (p *connected) current(ctx context.Context, i types.Instance) (types.Instance, error) {
	now, err := p.describeIDs(ctx, awssdk.ToString(i.InstanceId))
	switch {
	case err != nil:
		return i, err
	case len(now) == 1:
		return now[0], nil
	}
	// EC2 does not list the instance yet, or has dropped it an hour after termination.
	if i.LaunchTime != nil && time.Since(*i.LaunchTime) > consistencyWindow {
		return i, provider.Errorf(provider.Unknown, "instance %s was terminated some time ago", awssdk.ToString(i.InstanceId))
	}
	return i, nil
}

// alive reports whether an instance exists and is not about to end.
func alive(i types.Instance) bool {
	return i.State == nil || i.State.Name != types.InstanceStateNameTerminated && i.State.Name != types.InstanceStateNameShuttingDown
}

func terminatedError(machineID string, i types.Instance) error {
	return provider.Errorf(provider.Unknown, "cannot launch machine %s: its instance %s was terminated%s",
		machineID, awssdk.ToString(i.InstanceId), reason(i))
}

// reason returns why EC2 terminated an instance, as a suffix such as ": Client.VolumeLimitExceeded: Volume limit exceeded".
func reason(i types.Instance) string {
	if i.StateReason == nil {
		return ""
	}
	code, text := awssdk.ToString(i.StateReason.Code), awssdk.ToString(i.StateReason.Message)
	if !strings.HasPrefix(text, code) { // EC2 mostly repeats the code
		text = strings.TrimSuffix(code+": "+text, ": ")
	}
	if text == "" {
		return ""
	}
	return ": " + text
}

// instanceOf converts a machine's instance, which may lack its tags in an answer of RunInstances. One that is shutting down still exists,
// and counts as stopped.
func instanceOf(i types.Instance, machineID string) provider.Instance {
	made := provider.Instance{MachineID: machineID, ProviderID: awssdk.ToString(i.InstanceId), State: provider.Stopped}
	if i.State != nil {
		switch i.State.Name {
		case types.InstanceStateNamePending:
			made.State = provider.Starting
		case types.InstanceStateNameRunning:
			made.State = provider.Running
		case types.InstanceStateNameTerminated:
			made.State = provider.Gone
		}
	}
	made.Address, _ = netip.ParseAddr(awssdk.ToString(i.PrivateIpAddress)) // none is the zero Addr
	made.Public, _ = netip.ParseAddr(awssdk.ToString(i.PublicIpAddress))
	for _, n := range i.NetworkInterfaces {
		if n.Attachment != nil && awssdk.ToInt32(n.Attachment.DeviceIndex) != 0 {
			continue
		}
		for _, six := range n.Ipv6Addresses {
			if a, err := netip.ParseAddr(awssdk.ToString(six.Ipv6Address)); err == nil {
				made.Address6 = a
				return made
			}
		}
	}
	return made
}
