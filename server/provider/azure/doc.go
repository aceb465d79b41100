// Package azure is the provider of Microsoft Azure: one resource group in one region, through the vendor's own SDK.
//
// Idempotency. Azure has no request tokens. A machine's VM, interface and public address have one name, derived from its ID, in every
// attempt, and the VM is created with If-None-Match. So a machine never has two VMs, and Terminate does not depend on lists, which lag.
// A launch that arrives after its machine's end creates it again; the control loop removes it as an orphan.
//
// Refusals. Azure refuses a VM either at once, or by leaving it in the state Failed, and then Launch deletes it. Either way the interface
// stays reserved for that VM's name for three minutes, and cannot be deleted. The next attempt has the same name and takes it over, so a
// machine leaves one interface at most, however many choices it tries. Until then List shows it as stopped, and Terminate returns Held.
//
// A deletion cannot be made conditional, so one that is late could hit the next attempt's VM. Therefore only the call that created a VM
// deletes it at once. Any other first waits until earlier calls have settled.
//
// Ownership. Everything carries the cluster's tag, and nothing without it, or of another region, is changed. Disks that are created with
// a VM inherit its tags. Kept disks have no machine tag, and are created and attached once the VM has been allocated. Azure changes the
// case of IDs and of tags' keys, so neither is compared exactly.
//
// A firewall group is a network security group with the rules, and an application security group that stands for the pool as a source.
//
// The join token is in the VM's custom data, which neither the API nor the metadata service shows.
//
// Every call waits for the account's limiter, and a call about one VM also for that VM's buckets. The SDK's retries are off.
package azure
