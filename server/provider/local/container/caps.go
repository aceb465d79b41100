//go:build linux

package container

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// allowedCapabilities is a machine's capability bounding set: the capabilities that systemd, sshd, nftables, apt and a debugger need in
// their own user namespace. The keys are the names that setpriv(1) uses.
var allowedCapabilities = map[string]int{
	"chown": unix.CAP_CHOWN, "dac_override": unix.CAP_DAC_OVERRIDE, "dac_read_search": unix.CAP_DAC_READ_SEARCH,
	"fowner": unix.CAP_FOWNER, "fsetid": unix.CAP_FSETID, "kill": unix.CAP_KILL, "setgid": unix.CAP_SETGID,
	"setuid": unix.CAP_SETUID, "setpcap": unix.CAP_SETPCAP, "linux_immutable": unix.CAP_LINUX_IMMUTABLE,
	"net_bind_service": unix.CAP_NET_BIND_SERVICE, "net_broadcast": unix.CAP_NET_BROADCAST,
	"net_admin": unix.CAP_NET_ADMIN, "net_raw": unix.CAP_NET_RAW, "ipc_lock": unix.CAP_IPC_LOCK,
	"ipc_owner": unix.CAP_IPC_OWNER, "sys_chroot": unix.CAP_SYS_CHROOT, "sys_ptrace": unix.CAP_SYS_PTRACE,
	"sys_admin": unix.CAP_SYS_ADMIN, "sys_nice": unix.CAP_SYS_NICE, "sys_resource": unix.CAP_SYS_RESOURCE,
	"sys_tty_config": unix.CAP_SYS_TTY_CONFIG, "lease": unix.CAP_LEASE, "audit_write": unix.CAP_AUDIT_WRITE,
	"setfcap": unix.CAP_SETFCAP,
	// In a PID namespace, reboot(2) only terminates init and reports the command to its parent.
	"sys_boot": unix.CAP_SYS_BOOT,
}

// maxCapability is the highest possible capability: a set is two 32-bit words.
const maxCapability = 63

// dropCapabilities reduces the bounding set of the calling thread to allowedCapabilities.
func dropCapabilities() error {
	keep := slices.Collect(maps.Values(allowedCapabilities))
	for c := range maxCapability + 1 {
		if slices.Contains(keep, c) {
			continue
		}
		err := unix.Prctl(unix.PR_CAPBSET_DROP, uintptr(c), 0, 0, 0)
		if errors.Is(err, unix.EINVAL) {
			return nil // past the kernel's last capability
		}
		if err != nil {
			return fmt.Errorf("cannot drop capability %d: %w", c, err)
		}
	}
	return nil
}

// BoundingSet returns the allowed capabilities as an argument for setpriv(1) --bounding-set.
func BoundingSet() string {
	return "-all,+" + strings.Join(slices.Sorted(maps.Keys(allowedCapabilities)), ",+")
}
