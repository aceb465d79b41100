// Package vsphere launches machines as full clones of templates in one folder of a vCenter, through govmomi's SOAP client. Resources
// are identified as follows:
//
//	virtual machine   named SLOT_MACHINE_HASH, with an instance UUID derived from cluster and machine; the clone request itself puts
//	                  provisionr-cluster, -machine, -slot, -attempt, -kept, -folder and -stage into its extraConfig
//	kept disk         the file provisionr-CLUSTER/SLOT-disk-N.vmdk on the datastore; it outlives the slot's machines
//
// Invariants:
//   - A clone request has no idempotency token, but names are unique in a folder. A VM's name is the same in every launch attempt, so a
//     machine has one VM, and a later attempt deletes the VM of an earlier attempt.
//   - Launch and Terminate store no task IDs. They derive each step from the VM's state in vCenter, so any Provisionr server can take
//     over after any step. Launch clones, adds disks, writes guestinfo and powers on. Terminate powers off, detaches kept disks and
//     destroys.
//   - A VM that is still being cloned has a name but no configuration. List reports it, and other calls wait for it.
//   - Only Launch writes user-data, and no VM is powered on without it. So a delayed clone request leaves only a powered-off orphan,
//     which List reports.
//   - A VM is changed only if it has this cluster's ID and the derived name or UUID. A user's copy has neither that name nor that UUID.
//   - Destroying a VM deletes its attached disks, so kept disks must be detached first and stay detached. Every reconfiguration is
//     conditional on the version of the configuration that was read, and detaching also sets the stage "ending", after which no launch
//     attaches disks.
//   - A launch returns NoCapacity, QuotaExceeded or Invalid only after its VM has been destroyed.
//   - A provider has at most one session. It logs in again when the session expires, and logs out when it is stopped or idle.
//   - Every request waits for the rate limiter, in the HTTP transport.
//
// vSphere has no machine types, spot capacity or interruption notices, and no firewall groups without NSX.
//
// The tests run against govmomi's simulator (e2e/support/vspheretest), which boots no guest.
package vsphere

//test:run ci
