package findings

import (
	"fmt"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// ExpiryWarning returns how long before a pool's ttl ends the user is warned: an hour, or a quarter of the ttl if that is shorter. The
// Raft state machine uses this function, so any change must be gated on a feature level to keep all servers in agreement.
func ExpiryWarning(p *provisionrv1.Pool) time.Duration {
	return min(time.Hour, p.GetSpec().GetTtl().AsDuration()/4)
}

// Expiring reports whether a pool has a ttl, and its deletion has not begun.
func Expiring(p *provisionrv1.Pool) bool {
	return p.GetFleet().GetExpires() != nil && !p.GetFleet().GetExpired() && p.GetMetadata().GetDeleted() == nil
}

// ExpiryClause returns a warning to append to a command's output if a pool's ttl ends soon. The result is empty or begins with "; ".
func ExpiryClause(p *provisionrv1.Pool, now time.Time) string {
	const clockSkew = time.Minute
	end := p.GetFleet().GetExpires().AsTime()
	if !Expiring(p) || end.Before(now) || end.Sub(now) > ExpiryWarning(p)+clockSkew {
		return ""
	}
	return fmt.Sprintf("; pool %s is deleted at %s UTC: to keep it, change or remove spec.ttl", p.GetMetadata().GetName(), end.Format(time.DateTime))
}
