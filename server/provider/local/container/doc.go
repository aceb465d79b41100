// Package container starts one system container: systemd as PID 1 in its own namespaces.
//
// The server re-executes its own binary twice, because Linux sets namespaces and capabilities per thread and a Go program has many
// threads. [Start] runs the outer helper, called the keeper, as the host's root in a private mount namespace. The keeper mounts the
// machine's root file system and runs the inner helper in new user, mount, UTS, IPC, PID and network namespaces. The inner helper
// mounts the kernel's file systems, drops capabilities, creates a cgroup namespace and executes /sbin/init. The keeper remains as
// init's parent. When init's exit status shows a reboot(2), it starts the inner helper again.
//
// Invariants:
//
//   - Root in a machine is an unprivileged user of the host. Every machine has its own user namespace and its own range of 65,536 ids,
//     and sees the shared root file system through an id-mapped mount. The kernel itself then denies access to device nodes (file
//     systems mounted inside have no devices), the host's clock and sysctls, kernel modules, sysrq and /proc/kcore. There is therefore
//     no need to mask paths in /proc or to filter devices. Isolation does not depend on a deny list being complete, and works the same
//     on pure cgroup2 hosts and hybrid hosts.
//
//   - The capability bounding set is also reduced to an allow list, so that systemd's ConditionCapability works: chrony, for example,
//     must detect that it cannot set the clock.
//
//   - None of the machine's mounts is in the host's mount namespace, and the keeper's namespace retains only the host's /proc, /sys and
//     libraries. When the keeper and its machine are gone, so are their mounts.
//
//   - The helpers do not depend on the server once it has sent them their specification. If the server is killed at any point, it
//     leaves a recorded machine, which is either running or partial. A later call removes a partial machine.
package container
