// Command libvirt is the plugin that runs machines on a libvirt host. docs/reference/providers/libvirt.md is its manual.
// It is a module of its own, and uses
// only what any other plugin can.
//
//   - A machine's domain has a UUID that is derived from cluster and machine. So there is never a second one, and a copy that somebody
//     made with virt-clone is not ours, although it has our tags.
//   - Volumes have no tags, and are owned by their names. Those of a machine without a domain are listed as a stopped instance.
//   - A domain is defined only when the machine's own volumes are complete, and started only when its kept disks are.
//   - An image is uploaded only after its hash was verified, and used only once a second volume marks it as complete.
//   - Each call has its own connection, because closing it is the only way to interrupt go-libvirt.
package main
