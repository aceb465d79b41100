package host

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// HasSELinux reports whether the kernel has SELinux enabled, in either mode.
func (h Host) HasSELinux() bool {
	_, err := os.Stat(filepath.Join(h.Root, "/sys/fs/selinux/enforce"))
	return err == nil
}

// Label runs restorecon(8) with the arguments if SELinux is enabled. New files inherit their directory's label, with which sshd, for
// example, cannot read keys. Label cannot be cancelled, so that no written file stays unlabelled.
func (h Host) Label(arguments ...string) error { return h.relabel("restorecon", arguments...) }

// LabelAs sets a file's SELinux type explicitly, for a path from which the policy cannot derive it. The type must exist in both
// Debian's and Fedora's policy.
func (h Host) LabelAs(selinuxType, name string) error {
	return h.relabel("chcon", "-t", selinuxType, name)
}

func (h Host) relabel(program string, arguments ...string) error {
	if !h.HasSELinux() {
		return nil
	}
	if err := h.run(context.Background(), program, arguments...); err != nil {
		return fmt.Errorf("cannot label %s: %w", arguments[len(arguments)-1], err)
	}
	return nil
}
