package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// Condition returns a pool's condition of one type. It returns nil if the server is too old to report conditions.
func Condition(all []*provisionrv1.Condition, kind provisionrv1.ConditionType) *provisionrv1.Condition {
	for _, c := range all {
		if c.GetType() == kind {
			return c
		}
	}
	return nil
}

// Settled reports whether a pool has finished all changes. Older servers report no conditions, so the pool's state is used instead.
func Settled(s *provisionrv1.PoolStatus) bool {
	if c := Condition(s.GetConditions(), provisionrv1.ConditionType_CONDITION_TYPE_SETTLED); c != nil {
		return c.GetStatus()
	}
	return s.GetState() == "ready"
}
