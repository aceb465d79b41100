package agent

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/agent/resource/sshd"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// sshAccessEvery is how often revocations are applied again, in case they could not be written or their files were damaged.
const sshAccessEvery = time.Minute

// offerSSHAccess passes the servers' latest revocations of SSH certificates to applySSHRevocations, without waiting for them to be
// written.
func (a *Agent) offerSSHAccess(access *agentv1.SshAccess) {
	a.sshAccess.Store(access)
	notify(a.sshChanged)
}

// applySSHRevocations applies the revocations to sshd until ctx ends. It bypasses the convergence runner, which may be suspended by an
// operator's hold, in audit mode, or busy for a long time.
func (a *Agent) applySSHRevocations(ctx context.Context) error {
	if !a.config.Parts.SSHAccess {
		return nil
	}
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.sshChanged:
		case <-again:
		}
		if err := sshd.SetAccess(a.config.Host, a.sshAccess.Load()); err != nil {
			a.config.Logger.Error("cannot apply the revocations of ssh certificates", "error", err)
		}
		again = time.After(sshAccessEvery)
	}
}

// sshStatus applies revocations, and reports whether they take effect and who is logged in.
func (a *Agent) sshStatus(ctx context.Context, access *agentv1.SshAccess) *agentv1.SshStatus {
	if !a.config.Parts.SSHAccess {
		return &agentv1.SshStatus{}
	}
	return sshd.Status(ctx, a.state.Load(), a.config.Host, access)
}
