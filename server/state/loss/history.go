package loss

import (
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// RecentDeletions returns, in a new slice, the cluster's records of automatic deletions that last occurred within the past 24 hours.
func RecentDeletions(cluster *provisionrv1.Cluster, now time.Time) []*provisionrv1.AutomaticDeletion {
	return slices.DeleteFunc(slices.Clone(cluster.GetAutomaticDeletions()), func(d *provisionrv1.AutomaticDeletion) bool {
		return now.Sub(d.GetLast().AsTime()) > 24*time.Hour
	})
}
