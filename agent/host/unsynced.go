package host

import (
	"os/exec"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// startUnsynced starts a command for which fsync, fdatasync, syncfs, sync and msync with MS_SYNC succeed without doing anything. If
// the kernel refuses the filter, the command starts normally.
func startUnsynced(cmd *exec.Cmd) error {
	started := make(chan error)
	go func() {
		// The filter cannot be removed, so the thread stays locked and exits with the goroutine. The runtime never clones a locked thread;
		// only the command inherits the filter.
		runtime.LockOSThread()
		_ = ignoreSyncs()
		started <- cmd.Start()
	}()
	return <-started
}

// Offsets in struct seccomp_data (seccomp(2)); flags of msync are the low half of its third argument.
const (
	callNumber   = 0
	architecture = 4
	msyncFlags   = 16 + 2*8
)

// ignoreSyncs installs a seccomp filter on the thread. It needs CAP_SYS_ADMIN because it does not set no_new_privs, which would
// break maintainer scripts that run setuid programs.
func ignoreSyncs() error {
	arch, known := map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}[runtime.GOARCH]
	if !known {
		return unix.ENOSYS
	}
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		ret   = unix.BPF_RET | unix.BPF_K
	)
	// Jumps are relative to the next instruction.
	filter := [...]unix.SockFilter{
		{Code: load, K: architecture},
		{Code: equal, K: arch, Jf: 8},
		{Code: load, K: callNumber},
		{Code: equal, K: unix.SYS_FSYNC, Jt: 7},
		{Code: equal, K: unix.SYS_FDATASYNC, Jt: 6},
		{Code: equal, K: unix.SYS_SYNCFS, Jt: 5},
		{Code: equal, K: unix.SYS_SYNC, Jt: 4},
		{Code: equal, K: unix.SYS_MSYNC, Jf: 2},
		{Code: load, K: msyncFlags},
		{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: unix.MS_SYNC, Jt: 1},
		{Code: ret, K: unix.SECCOMP_RET_ALLOW},
		{Code: ret, K: unix.SECCOMP_RET_ERRNO}, // with error 0
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// x/sys has no call for it that takes a pointer.
	_, _, e := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
	if e != 0 {
		return e
	}
	return nil
}
