// Package selinux copies SELinux labels between files. Labels that come from the policy are set by package host.
package selinux

import "golang.org/x/sys/unix"

// CopyLabel gives a file the SELinux label of another, without which confined programs could not use it. It does not follow links.
// Errors are ignored: they are expected without SELinux, and otherwise surface when such a program is denied access.
func CopyLabel(from, to string) {
	const attribute = "security.selinux"
	label := make([]byte, unix.PathMax)
	if n, err := unix.Lgetxattr(from, attribute, label); err == nil {
		_ = unix.Lsetxattr(to, attribute, label[:n], 0)
	}
}
