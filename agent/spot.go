package agent

import (
	"context"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// startReclaimWatch unblocks watchReclaim if m is a spot machine. The watch never needs to be stopped, because a spot machine stays
// one.
func (a *Agent) startReclaimWatch(m *agentv1.MachineComponent) {
	if !m.GetSpot() {
		return
	}
	select {
	case a.spotProvider <- m.GetMetadataService():
	default:
	}
}

// watchReclaim waits for the cloud's notice that it is reclaiming this spot machine, and reports it to the servers, which act on it.
func (a *Agent) watchReclaim(ctx context.Context) error {
	if a.config.Parts.Reclaim == nil {
		return nil
	}
	select {
	case <-ctx.Done():
	case kind := <-a.spotProvider:
		if notice := a.config.Parts.Reclaim(ctx, kind); notice != nil {
			a.reporter.reportReclaim(notice)
			a.config.Logger.Warn("the cloud reclaims the machine", "notice", notice.GetMessage())
		}
	}
	return nil
}
