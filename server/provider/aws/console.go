package aws

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/server/provider"
)

// ReadConsole implements driver.InstanceAPI. It returns the instance's console output, which is empty until the instance writes to it.
// If EC2 terminated the instance or failed to start it, the last line gives the reason.
func (p *connected) ReadConsole(ctx context.Context, i types.Instance) (string, error) {
	text, err := p.consoleOutput(ctx, tag(i.Tags, provider.TagMachine), i)
	if alive(i) {
		return text, err
	}
	// The error does not matter: EC2 soon discards the console of a terminated instance.
	stateLine := fmt.Sprintf("instance %s is %s%s\n", awssdk.ToString(i.InstanceId), i.State.Name, terminationReason(i))
	return strings.TrimLeft(strings.TrimRight(text, "\n")+"\n"+stateLine, "\n"), nil
}

// consoleOutput returns an instance's console output.
func (p *connected) consoleOutput(ctx context.Context, machineID string, i types.Instance) (string, error) {
	// Only Nitro instances support Latest. The others return the output saved at their last state change.
	out, err := p.ec2.GetConsoleOutput(ctx, &ec2.GetConsoleOutputInput{InstanceId: i.InstanceId, Latest: awssdk.Bool(true)})
	if hasCode(err, "UnsupportedOperation", "InvalidParameterCombination", "InvalidParameterValue") {
		out, err = p.ec2.GetConsoleOutput(ctx, &ec2.GetConsoleOutputInput{InstanceId: i.InstanceId})
	}
	if err != nil {
		return "", p.classify(ctx, "read the console of machine "+machineID, err)
	}
	text, err := base64.StdEncoding.DecodeString(awssdk.ToString(out.Output))
	if err != nil {
		return "", provider.Errorf(provider.Unknown, "cannot read the console of machine %s: %w", machineID, err)
	}
	return strings.ToValidUTF8(string(text), ""), nil
}
