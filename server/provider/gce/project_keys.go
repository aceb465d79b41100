package gce

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// blockKeysItem is the instance metadata key that blocks project-wide SSH keys. Without it, Google's guest agent creates an account
	// with sudo for each of those keys. The guest agent applies a change at once (GoogleCloudPlatform/guest-agent,
	// google_guest_agent/non_windows_accounts.go).
	blockKeysItem = "block-project-ssh-keys"
	// blockKeysExtra is set in Choice.extra, part of the stored launch request, if the instance gets blockKeysItem. Launch reads it
	// instead of the provider's current setting, so that a retry after an upgrade or a configuration change sends the same request.
	blockKeysExtra = "block_project_ssh_keys"
)

// checkProjectKeys warns about machines whose blockKeysItem does not match the provider's allowProjectSshKeys setting, and gives the
// command that fixes them. It reads the instances' actual metadata, because users can change it.
func (p connected) checkProjectKeys(ctx context.Context, f *provider.Findings) {
	const subject = "project SSH keys"
	instances, err := p.listInstanceFields(ctx, "labels."+clusterLabel+"="+p.cluster, "(name,zone,labels,metadata/items)")
	if err != nil {
		f.Unknown(provider.Account, subject, err.Error())
		return
	}
	block := !p.config.Spec.GetAllowProjectSshKeys()
	slotsByZone, instancesByZone := map[string][]string{}, map[string][]string{}
	for _, i := range instances {
		if zone := baseName(i.Zone); blocksProjectKeys(i) != block {
			slotsByZone[zone] = append(slotsByZone[zone], i.Labels[slotLabel])
			instancesByZone[zone] = append(instancesByZone[zone], i.Name)
		}
	}
	okText := "all machines block them"
	mismatchText := "unless OS Login is on, they still give root on "
	if !block {
		okText = "all machines admit them, as allowProjectSshKeys asks"
		mismatchText = "allowProjectSshKeys is set, but they are still blocked on "
	}
	if len(instancesByZone) == 0 {
		f.OK(provider.Account, subject, okText)
	}
	for _, zone := range slices.Sorted(maps.Keys(instancesByZone)) {
		slices.Sort(slotsByZone[zone])
		command := fmt.Sprintf("for i in %s; do gcloud compute instances add-metadata $i --project %s --zone %s --metadata %s=%t; done",
			strings.Join(instancesByZone[zone], " "), p.project, zone, blockKeysItem, block)
		f.Warn(provider.Account, subject, mismatchText+strings.Join(slotsByZone[zone], ", "), "this changes that without a restart: "+command)
	}
}

func blocksProjectKeys(i *compute.Instance) bool {
	return slices.ContainsFunc(valueOrZero(i.Metadata).Items, func(item *compute.MetadataItems) bool {
		on, _ := strconv.ParseBool(valueOrZero(valueOrZero(item).Value)) // Like the guest agent, treat invalid text as false.
		return on && item.Key == blockKeysItem
	})
}
