package gce

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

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
	// blockKeysRetry is the pause after a failure to block the keys on an instance.
	blockKeysRetry = 5 * time.Minute
	// blockKeysPermissions are what instances.setMetadata needs (https://cloud.google.com/compute/docs/metadata/setting-custom-metadata).
	blockKeysPermissions = "compute.instances.setMetadata, and iam.serviceAccounts.actAs for a machine's service account"
)

// keyWatch remembers which of the listed instances block the project's SSH keys. Lists contain only a fingerprint of the metadata, so an
// instance is read when it is first listed and whenever that fingerprint changes. The zero value is ready for use.
type keyWatch struct {
	mu        sync.Mutex
	instances map[string]watchedInstance // by provider ID
}

type watchedInstance struct {
	// listed is the fingerprint of the metadata in the latest list.
	listed string
	// blocks is set if the metadata with that fingerprint is known to block the keys.
	blocks bool
	// retryAt is when an instance is tried again after a failure.
	retryAt time.Time
}

// observe records a complete list of the cluster's instances.
func (w *keyWatch) observe(instances []*compute.Instance) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := make(map[string]watchedInstance, len(instances))
	for _, i := range instances {
		id, fingerprint := baseName(i.Zone)+"/"+i.Name, valueOrZero(i.Metadata).Fingerprint
		watched := w.instances[id]
		if watched.listed != fingerprint {
			watched = watchedInstance{listed: fingerprint}
		}
		all[id] = watched
	}
	w.instances = all
}

// due returns the provider IDs of the instances that may admit the keys, except those that wait for a retry.
func (w *keyWatch) due(now time.Time) (ids []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, watched := range w.instances {
		if !watched.blocks && !now.Before(watched.retryAt) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// update changes what is known about an instance, if it is still listed.
func (w *keyWatch) update(id string, change func(*watchedInstance)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if watched, ok := w.instances[id]; ok {
		change(&watched)
		w.instances[id] = watched
	}
}

// Maintain implements provider.Maintainer. It blocks the project's SSH keys on the instances that admit them, unless allowProjectSshKeys
// is set. It never admits the keys, so a call of a former leader cannot open a machine. It returns the first failure.
func (p *Provider) Maintain(ctx context.Context) (failure error) {
	if p.config.Spec.GetAllowProjectSshKeys() {
		return nil
	}
	for _, id := range p.keys.due(time.Now()) {
		cloud, err := p.open(ctx)
		if err == nil {
			err = cloud.blockProjectKeys(ctx, id)
		}
		if ctx.Err() != nil {
			break // The next call continues here.
		}
		if err != nil {
			p.keys.update(id, func(w *watchedInstance) { w.retryAt = time.Now().Add(blockKeysRetry) })
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

// blockProjectKeys sets blockKeysItem on an instance that admits the keys. instances.setMetadata replaces all items, so the request
// carries the fingerprint of the items that were read: the API rejects it if anyone has changed them since.
func (p connected) blockProjectKeys(ctx context.Context, id string) error {
	zone, name, _ := splitID(id)
	verb := "block the project's SSH keys on instance " + name
	i, err := p.api.Instances.Get(p.project, zone, name).Fields("labels,metadata").Context(ctx).Do()
	switch {
	case isNotFound(err, name):
		return nil
	case err != nil:
		return p.classify(verb, err)
	case i.Labels[clusterLabel] != p.cluster:
		return nil
	}
	metadata := valueOrZero(i.Metadata)
	if blocksProjectKeys(i) {
		p.keys.update(id, func(w *watchedInstance) { w.blocks = w.listed == metadata.Fingerprint })
		return nil
	}
	items := slices.DeleteFunc(metadata.Items, func(item *compute.MetadataItems) bool { return valueOrZero(item).Key == blockKeysItem })
	items = append(items, &compute.MetadataItems{Key: blockKeysItem, Value: new("true")})
	o, err := p.api.Instances.SetMetadata(p.project, zone, name, &compute.Metadata{Items: items, Fingerprint: metadata.Fingerprint}).Context(ctx).Do()
	if err := p.awaitSuccess(ctx, verb, zone, o, err); err != nil {
		return err
	}
	p.log.InfoContext(ctx, "project SSH keys blocked", "slot", i.Labels[slotLabel], "instance", id)
	return nil
}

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
	remedy := "the servers block them if they have the permissions " + blockKeysPermissions + "; grant those and wait five minutes, or run: "
	if !block {
		remedy = "this admits them without a restart: "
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
		f.Warn(provider.Account, subject, mismatchText+strings.Join(slotsByZone[zone], ", "), remedy+command)
	}
}

func blocksProjectKeys(i *compute.Instance) bool {
	return slices.ContainsFunc(valueOrZero(i.Metadata).Items, func(item *compute.MetadataItems) bool {
		on, _ := strconv.ParseBool(valueOrZero(valueOrZero(item).Value)) // Like the guest agent, treat invalid text as false.
		return on && item.Key == blockKeysItem
	})
}
