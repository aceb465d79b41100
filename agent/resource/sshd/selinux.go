package sshd

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
)

const (
	labelName    = "sshd/selinux"
	labelTimeout = 5 * time.Minute
)

// portLabel is the resource that lets sshd bind its new port under SELinux (semanage-port(8)). It runs as a separate step before the
// port changes. The agent rolls a port change back unless it is confirmed within a deadline, and semanage, which rebuilds the whole
// policy, could exceed that deadline.
type portLabel struct {
	host   *host.Host
	number uint16
	done   atomic.Bool
}

// Name implements converge.Resource.
func (l *portLabel) Name() string { return labelName }

// Traits implements converge.Resource. A package provides semanage.
func (*portLabel) Traits() converge.Traits { return converge.Traits{After: []string{"package"}} }

// Check implements converge.Resource.
func (l *portLabel) Check(context.Context) (converge.Change, error) {
	if l.number == port.SSH || l.done.Load() {
		return converge.Change{}, nil
	}
	return converge.Change{Diff: fmt.Sprintf("+ssh_port_t for port %d", l.number)}, nil
}

// Apply implements converge.Resource. A port that has a label already needs --modify.
func (l *portLabel) Apply(ctx context.Context) (err error) {
	for _, verb := range []string{"--add", "--modify"} {
		args := []string{"port", verb, "--type", "ssh_port_t", "--proto", "tcp", strconv.Itoa(int(l.number))}
		if _, err = command.Run(ctx, l.host, host.Command{Path: "semanage", Args: args, Timeout: labelTimeout}); err == nil {
			l.done.Store(true)
			return nil
		}
	}
	return errs.New(errs.Unavailable, "cannot let sshd use port %d under SELinux: %w", l.number, err).
		WithHint("list policycoreutils-python-utils under packages")
}
