package loss

import (
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// RecentDeletions returns a new list of a cluster's automatic deletions that went on within the last day.
func RecentDeletions(cluster *provisionrv1.Cluster, now time.Time) []*provisionrv1.AutomaticDeletion {
	return slices.DeleteFunc(slices.Clone(cluster.GetAutomaticDeletions()), func(d *provisionrv1.AutomaticDeletion) bool {
		return now.Sub(d.GetLast().AsTime()) > 24*time.Hour
	})
}
