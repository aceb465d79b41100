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

// Console implements provider.Provider. An instance that has written nothing yet has an empty console. If EC2 terminated the
// instance or failed to start it, the last line gives the reason.
func (p *Provider) Console(ctx context.Context, machineID, providerID string) (string, error) {
	api, err := p.api(ctx)
	if err != nil {
		return "", err
	}
	found, err := api.describe(ctx, machineID)
	if err != nil {
		return "", err
	}
	var chosen *types.Instance
	for i := range found {
		if chosen == nil || awssdk.ToString(found[i].InstanceId) == providerID || !alive(*chosen) && alive(found[i]) {
			chosen = &found[i]
		}
		if awssdk.ToString(chosen.InstanceId) == providerID {
			break
		}
	}
	if chosen == nil {
		return "", provider.Errorf(provider.NotFound, "there is no instance of machine %q", machineID)
	}
	text, err := api.output(ctx, machineID, chosen)
	if alive(*chosen) {
		return text, err
	}
	if err != nil {
		text = "" // EC2 soon discards the console of a terminated instance
	}
	end := fmt.Sprintf("instance %s is %s%s\n", awssdk.ToString(chosen.InstanceId), chosen.State.Name, reason(*chosen))
	return strings.TrimLeft(strings.TrimRight(text, "\n")+"\n"+end, "\n"), nil
}

// output returns an instance's console output.
func (p *connected) output(ctx context.Context, machineID string, chosen *types.Instance) (string, error) {
	// Only Nitro instances support Latest. The others return the output saved at their last state change.
	out, err := p.ec2.GetConsoleOutput(ctx, &ec2.GetConsoleOutputInput{InstanceId: chosen.InstanceId, Latest: awssdk.Bool(true)})
	if hasCode(err, "UnsupportedOperation", "InvalidParameterCombination", "InvalidParameterValue") {
		out, err = p.ec2.GetConsoleOutput(ctx, &ec2.GetConsoleOutputInput{InstanceId: chosen.InstanceId})
	}
	if err != nil {
		return "", p.classify(ctx, "read the console of machine "+machineID, err)
	}
	text, err := base64.StdEncoding.DecodeString(awssdk.ToString(out.Output))
	if err != nil {
		return "", provider.Errorf(provider.Unknown, "cannot read the console of machine %s: %w", machineID, err)
	}
	return provider.ConsoleTail(strings.ToValidUTF8(string(text), ""), provider.ConsoleLimit), nil
}
