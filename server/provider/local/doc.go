// Package local boots real Debian machines on this host: system containers with systemd as PID 1 and real cloud-init, in
// namespaces made by package container, on a private bridge with a caching apt proxy and a time server on its gateway.
//
// Every host resource carries the cluster's id: a bridge per network and a veth per machine (by name and alias), the nft table and
// the cgroup2 directory provisionr-<cluster id>. The rest is below DataDir:
//
//	networks/NAME.json       a network that was ensured, written before its bridge is made
//	machines/ID/request.json the launch request, committed before anything runs; the directory appears with it
//	machines/ID/init.json    pid, start time and boot id of the machine's init, written before it runs, and whether the
//	                         machine should be running
//	machines/ID/upper, work  the overlay over the shared root file system
//	machines/ID/console.log  the helpers' output before init took over
//	images/ID/upper          a baked image: the upper layer of machine ID, with its user ids; image.json names the lower layer
//	backups/POOL             the pool's default backup repository, which outlives the pool
//	gone/                    ids of terminated machines, so that a late launch cannot recreate them
//	locks/                   one lock per machine, shared by all processes on this DataDir
//
// Invariants:
//   - A machine is a directory in machines/: launched once per id, listed while the directory exists, even after a crash.
//   - A machine has a keeper, a host process that restarts it with its disk when it reboots. One that is powered off, or whose init
//     was killed, is Stopped until it is started or terminated.
//   - A machine needs no process of the server, and neither cgroup is below the server's. Another Provider on the same DataDir
//     adopts it by reading the directory. Run starts machines again that were running when the host, or their keeper, ended.
//   - Disk writes are not synced: a machine's latest writes may be lost if the host crashes.
//   - Terminate and Cleanup are idempotent and clean up any partial state.
package local

//test:run alone
