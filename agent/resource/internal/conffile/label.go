package conffile

import (
	"context"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
)

const (
	// selinux exists if the kernel has SELinux enabled.
	selinux      = "/sys/fs/selinux/enforce"
	labelTimeout = time.Minute
)

// Label runs restorecon(8) with the arguments if SELinux is enabled. New files inherit their directory's label, with which sshd, for
// example, cannot read keys. Label cannot be cancelled, so that no written file stays unlabelled.
func Label(h *host.Host, arguments ...string) error {
	if last := arguments[len(arguments)-1]; strings.HasPrefix(last, StateDir+"/") {
		return nil // only the agent reads it
	}
	if _, err := Stat(h, selinux); err != nil {
		return nil
	}
	_, err := command.Run(context.Background(), h, host.Command{Path: "restorecon", Args: arguments, Timeout: labelTimeout})
	return err
}
