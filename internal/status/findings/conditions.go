package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// Condition returns a pool's condition of one type, or nil.
func Condition(all []*provisionrv1.Condition, kind provisionrv1.ConditionType) *provisionrv1.Condition {
	for _, c := range all {
		if c.GetType() == kind {
			return c
		}
	}
	return nil
}

// Settled reports whether a pool has finished all changes.
func Settled(s *provisionrv1.PoolStatus) bool {
	return Condition(s.GetConditions(), provisionrv1.ConditionType_CONDITION_TYPE_SETTLED).GetStatus()
}
