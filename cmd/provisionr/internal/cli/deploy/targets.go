package deploy

import (
	"context"
	"slices"
	"strings"
)

// targetsFile is the file on a host that lists the server's notification targets. host.sh uses the same path. The targets are not
// passed as flags because a webhook's URL is a credential, and every user of a host can read units and the arguments of processes.
const targetsFile = "/etc/default/provisionr-notify"

// splitTargets returns a server's flags without --notify, and the values of that flag as lines.
func (s server) splitTargets() (flags []string, targets string) {
	var lines []string
	for _, flag := range s.flags {
		if target, ok := strings.CutPrefix(flag, "--notify="); ok {
			lines = append(lines, target)
		} else {
			flags = append(flags, flag)
		}
	}
	return flags, strings.Join(lines, "\n")
}

// serviceFlags returns the flags for the host's systemd service, and the content for targetsFile. It replaces each --notify=URL from the
// user's cluster.yaml with a line in that file.
func (h *host) serviceFlags() (flags []string, targets string) {
	if flags, targets = h.splitTargets(); targets != "" {
		flags = append(flags, "--notify-file="+targetsFile)
	}
	return flags, targets
}

// checkFlags runs `program server FLAGS --help` on the host, which fails if the binary does not accept the flags.
func (h *host) checkFlags(ctx context.Context, program string) error {
	flags, _ := h.serviceFlags()
	_, err := h.shell.run(ctx, slices.Concat([]string{program, "server"}, flags, []string{"--help"})...)
	return err
}
