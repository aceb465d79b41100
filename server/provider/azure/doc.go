// Package azure is the provider for Microsoft Azure. It manages one resource group in one region, through Microsoft's SDK.
//
// Idempotency. Azure has no idempotency tokens. Instead, a machine's VM, network interface and public address share a name that is
// derived from the machine ID and is the same in every launch attempt, and the VM is created with If-None-Match. So a machine never has
// two VMs, and Terminate does not depend on lists, which are only eventually consistent. A launch request that arrives after its
// machine was terminated creates the VM again; the control loop then removes the VM as an orphan.
//
// Failed launches. Azure either rejects a VM at once, or leaves it in the state Failed, in which case Launch deletes it. Either way the
// interface stays reserved for that VM's name for three minutes, and cannot be deleted. The next attempt has the same name and reuses
// the interface, so a machine leaves at most one interface behind, however many sizes and zones it tries. Meanwhile List reports the
// machine as stopped, and Terminate returns an error of the kind provider.Held, which asks the caller to retry.
//
// A delete request cannot be made conditional, so a delayed request could delete the next attempt's VM. Therefore only the Launch call
// that created a failed VM deletes it at once. Any other Launch call first waits until earlier requests have had time to take effect.
//
// Ownership. Every resource carries the cluster's tag. Resources without the tag, or in another region, are never changed. Disks that
// are created with a VM inherit its tags. Kept disks, which outlive their machine, have no machine tag, and are created and attached
// once the VM has been allocated. Azure changes the case of IDs and tag keys, so both are compared case-insensitively.
//
// Firewalls. Each pool has a network security group that contains its rules, and an application security group with which rules name
// the pool as a source.
//
// Secrets. The agent's join token is in the VM's custom data, which neither the API nor the metadata service exposes.
//
// Rate limits. Every request waits for the account's rate limiter, and a request about a single VM also waits for that VM's token
// buckets. The SDK's retries are disabled.
package azure

//test:run ci
