//go:build linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

const leaveQuestion = `This removes the agent, and restores the machine's own name, resolver, firewall, sshd and time settings.
Packages, services, accounts and data stay. The cluster's names, VPN, SSH certificates and backups end here.
If the cluster launched this machine instead of adopting it, it may then replace it, and delete its disks.
leave? [y/N] `

// leave implements `provisionr-agent leave`, which removes the agent and restores the machine's original settings.
func leave(ctx context.Context, h *host.Host, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	yes := len(args) == 1 && slices.Contains([]string{"--yes", "-yes", "-y"}, args[0])
	switch {
	case len(args) > 0 && !yes:
		return errs.New(errs.Invalid, "usage: provisionr-agent leave [--yes]")
	case h.Root != "/":
		return errs.New(errs.Invalid, "cannot leave with -root: it would change the units and the firewall of the running system")
	case os.Geteuid() != 0:
		return errs.New(errs.Denied, "cannot leave: not root").WithHint("run it with sudo")
	case !yes:
		fmt.Fprint(stderr, leaveQuestion)
		answer, _ := bufio.NewReader(stdin).ReadString('\n')
		if !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
			return errs.New(errs.Canceled, "nothing was changed").WithHint("pass --yes to leave without the question")
		}
	}
	signal.Ignore(syscall.SIGHUP) // The terminal's connection may run through the VPN.
	notes, err := agent.Leave(ctx, h)
	for _, note := range notes {
		fmt.Fprintln(stdout, "note:", note)
	}
	if err == nil {
		fmt.Fprintln(stdout, "this machine has left; if its cluster still lists it, `provisionr delete machine NAME` frees the slot")
	}
	return err
}
