// Package vsphere launches machines as full clones of templates in one folder of a vCenter, through govmomi's SOAP client.
//
//	virtual machine   named SLOT_MACHINE_HASH, with an instance UUID derived from cluster and machine; the clone request itself puts
//	                  provisionr-cluster, -machine, -slot, -attempt, -kept, -folder and -stage into its extraConfig
//	kept disk         the file provisionr-CLUSTER/SLOT-disk-N.vmdk on the datastore
//
// Invariants:
//   - A clone has no idempotency token, but a folder takes a name only once. The name does not depend on the attempt, so a machine
//     has one virtual machine, and a later attempt deletes that of an earlier one.
//   - Launch and Terminate remember no task. Each step follows from what vCenter shows: clone, add disks, write guestinfo, power on;
//     power off, detach, destroy. Any server can take over after any of them.
//   - A clone that is still running has a name but no configuration. It is listed, and waited for.
//   - Only a launch gives user-data, and nothing is powered on without it. A clone request that arrives late leaves an inert, listed orphan.
//   - A virtual machine is changed only if it has this cluster's ID and the derived name or UUID. A person's copy has neither of those.
//   - Destroying a virtual machine deletes its disks. Every reconfiguration names the version that it was planned for, and the one
//     that detaches the kept disks sets the stage "ending", so that no launch can attach them again.
//   - A launch is reported as refused only after its virtual machine has been destroyed.
//   - A provider has at most one session. It logs in again when that expires, and out when it is stopped or idle.
//   - Every request waits for the limiter, in the HTTP transport.
//
// vSphere has no machine types, spot capacity or notices, and no firewall groups without NSX.
//
// The tests run against govmomi's simulator (e2e/support/vspheretest), which boots no guest.
package vsphere
