// Package container starts one system container: systemd as PID 1 in namespaces of its own.
//
// The server re-executes its own binary twice, because Linux gives namespaces and capabilities to threads and Go programs
// have many. [Start] runs the keeper in a private mount namespace of the host; it mounts the machine's root and runs the
// inner helper in new user, mount, UTS, IPC, PID and network namespaces; the inner helper mounts what root in that user
// namespace may mount, drops capabilities, makes a cgroup namespace and becomes /sbin/init. The keeper stays, as the parent
// that sees a reboot(2) in init's exit status, and starts the inner helper again for a reboot.
//
// Invariants:
//   - Root inside is an unprivileged user of the host: every machine has its own user namespace and its own range of 65,536
//     ids, and sees the shared root file system through an id-mapped mount. The kernel itself then refuses device nodes
//     (file systems mounted inside have no devices), the host's clock, the sysctls that are not its own, kernel modules,
//     sysrq and /proc/kcore. That is why /proc needs no masks, and why there is no device filter: nothing depends on a
//     list of ours being complete, and it is the same on pure cgroup2 hosts and hybrid ones.
//   - The capability bounding set is an allow list as well, so that ConditionCapability works: chrony, for example, must detect
//     that it cannot set the clock.
//   - Nothing of the machine is mounted in the host's mount namespace, and the keeper's namespace retains only the host's /proc,
//     /sys and libraries. When the keeper and its machine are gone, so are their mounts.
//   - The helpers do not depend on the server after their specification was written: a server killed at any instruction leaves
//     either a running, recorded machine or a partial one that is recorded and that a later call removes.
package container
