// Package qemu runs virtual machines on this host: QEMU processes with disks that are overlays on a base image, cloud-init
// seeded by a NoCloud disc, on a private bridge with a caching apt proxy and a time server on its gateway.
//
// The provider's nft table, cgroup2 directories, bridges and taps are marked with its scope, a name that is unique on the host (see
// package host). Everything else is below DataDir:
//
//	networks/NAME.json       a network that was ensured, written before its bridge is made
//	machines/ID/request.json the launch request, committed before anything runs; the directory appears with it
//	machines/ID/disk.qcow2   the root disk, an overlay on the base image; disk-N.qcow2 are data disks
//	machines/ID/seed.iso     cloud-init's seed, with the one-time token
//	machines/ID/vm.json      pid, start time and boot id of QEMU, and what it emulates, written before the machine's first instruction
//	machines/ID/qmp.sock     QEMU's control socket
//	machines/ID/console.log  the serial console, bounded
//	disks/SLOT/N.qcow2       a disk that is kept: it belongs to the slot, and outlives machines
//	images/ID/               the image that was baked on machine ID: disk.qcow2, and image.json once it is complete
//	gone/                    ids of terminated machines, so that a late launch cannot recreate them
//	locks/                   one lock per machine, shared by all processes on this DataDir
//
// Invariants:
//   - A machine is a directory in machines/: launched once per id, listed while the directory exists, even after a crash.
//   - A guest starts executing only after vm.json is on disk. Until then the machine can be recreated. Afterwards it is never recreated:
//     it runs, or is Stopped until it is started with the same disks or terminated. So the provider never reuses a join token.
//   - Run restarts, with their disks, the machines that existed when the host went down. Synced data is preserved.
//   - A machine is alive if the process recorded in vm.json runs in the machine's cgroup; a reused pid does not count. Terminate
//     kills the cgroup, never a pid.
//   - QEMU needs no process of the server, and its cgroup is not below the server's. Another Provider on the same DataDir
//     adopts it by reading the directory.
//   - QEMU opens its files as root, then permanently drops to a per-machine user that owns nothing on the host.
//   - Terminate and Cleanup are idempotent and clean up any partial state.
//
// KVM is used where the processor has it and the distribution's kernel starts with it; otherwise machines are emulated (TCG), which
// takes about a minute to boot.
package qemu

//test:run alone ./...
