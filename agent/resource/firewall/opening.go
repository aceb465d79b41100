package firewall

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
)

// opening is an extra resource that applies the firewall before sshd is reconfigured. It exists while sshd moves to another port, so
// that the new port is open before sshd listens on it.
type opening struct{ *firewall }

// Name implements converge.Resource.
func (o opening) Name() string { return sshport.Opening }

// Check implements converge.Resource. Once sshd has moved, it reports no difference, because the main firewall resource repairs drift.
func (o opening) Check(ctx context.Context) (converge.Change, error) {
	if !sshport.Moving(o.state, o.host) {
		return converge.Change{}, nil
	}
	return o.firewall.Check(ctx)
}
