package consensus

import (
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// CheckServable returns an error while the cluster's feature level is below that of the previous release. This version replays such a
// cluster's log, but does not follow its rules anywhere else, so it changes nothing but the set of servers until the level has risen.
func CheckServable(s *state.Snapshot) error {
	if s.Cluster() == nil || s.FeatureLevel() >= version.Previous.Level {
		return nil
	}
	hint := "the level rises by itself in a moment"
	if old := OldServers(s); len(old) > 0 {
		hint = "start the new version on " + strings.Join(old, ", ") + ", or remove a lost server with `provisionr cluster remove`"
	}
	return errs.New(errs.Unavailable, "the cluster is at feature level %s, and serves again once all servers run version %s",
		version.Level(s.FeatureLevel()), version.Current.Version).WithHint("%s", hint)
}

// OldServers returns the names of the servers that keep the cluster below the feature level of the previous release.
func OldServers(s *state.Snapshot) (names []string) {
	for m := range s.Members() {
		if m.GetFeatureLevel() < version.Previous.Level {
			names = append(names, m.GetMetadata().GetName())
		}
	}
	return names
}

// concernsServers reports whether a command is one of those with which a cluster gets past [CheckServable].
func concernsServers(c *raftlogv1.Command) bool {
	// Removing a server replaces the keys that it knows.
	replacesKeys := c.GetPutSealedKey() != nil || c.GetPutAuthority() != nil
	return replacesKeys || c.GetPutMember() != nil || c.GetRemoveMember() != nil || c.GetSetFeatureLevel() != nil
}
