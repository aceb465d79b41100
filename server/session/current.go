package session

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// syncInterval is how often a hub with sessions checks that it keeps up with the leader, and how long that may take.
	syncInterval = 5 * time.Second
	// cutOffAfter is how long those checks may fail before the agents are sent to other servers.
	cutOffAfter = 20 * time.Second
)

// keepCurrent protects agents from a server that is behind, until ctx ends.
//
// A session gets its first desired state only after this server has caught up with the moment at which the session began. Another
// server may have sent a newer state, and the machine would go back to the old one.
//
// A server that cannot catch up ends its sessions. The leader cannot see them, and would replace the machines as silent.
func (h *Hub) keepCurrent(ctx context.Context) {
	tick := time.NewTicker(syncInterval)
	defer tick.Stop()
	for lastGood := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-h.opened:
		case <-tick.C:
		}
		sessions := h.all()
		if len(sessions) == 0 || h.catchUp(ctx) == nil {
			lastGood = time.Now()
			for _, s := range sessions {
				if !s.current.Swap(true) {
					wake(h.fresh)
				}
			}
		} else if time.Since(lastGood) >= cutOffAfter {
			lastGood = time.Now()
			h.cfg.Logger.Warn("this server cannot keep up with a leader; its agents will try the other servers", "agents", len(sessions))
			for _, s := range sessions {
				s.end(errs.New(errs.Unavailable, "server %s cannot keep up with a leader", h.cfg.Member))
			}
		}
	}
}

func (h *Hub) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncInterval)
	defer cancel()
	return h.cfg.Consensus.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LINEARIZABLE)
}

func wake(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
