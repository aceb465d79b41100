// Command libvirt is the provider plugin that runs machines on a libvirt host. docs/reference/providers/libvirt.md is its manual. It is
// a separate Go module, and uses only the interfaces that are available to any plugin.
//
//   - The UUID of a machine's domain is derived from the cluster and machine IDs. A machine therefore never has two domains, and a copy
//     made with virt-clone is not mistaken for the machine, although it has the same tags.
//
//   - Volumes cannot be tagged, so their names say who owns them. If a machine has volumes but no domain, it is listed as a stopped
//     instance.
//
//   - A domain is defined only after the machine's own volumes are complete, and started only after its kept disks are complete.
//
//   - An image is uploaded only after its hash was verified, and used only once a second volume marks it as complete.
//
//   - Each call has its own connection, because closing it is the only way to interrupt go-libvirt.
package main
