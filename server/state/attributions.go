package state

import (
	"iter"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Attributions yields a user's attributions, sorted by kind and name, or those of all users if user is "". An attribution records
// something that the user has created or seen, such as a token or a secret, and that may outlast the user's access.
func (s *Snapshot) Attributions(user string) iter.Seq[*raftlogv1.Attribution] {
	return scan[*raftlogv1.Attribution](s, TableAttributions, idIndex, optionalKey(user))
}

// AttributionCount returns the number of attributions of all users.
func (s *Snapshot) AttributionCount() int { return s.tree(TableAttributions, idIndex).Len() }

func attributionKey(a *raftlogv1.Attribution) []byte {
	return key(SafeKey(a.GetUser()), SafeKey(a.GetKind()), SafeKey(a.GetSubject()), SafeKey(a.GetName()))
}
