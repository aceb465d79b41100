package attention

import (
	"slices"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// upgradeConcerns reminds of an upgrade that only remains to be finished, because until then stored objects keep their old defaults.
func upgradeConcerns(cluster *provisionrv1.Cluster, members []*provisionrv1.MemberStatus) []Concern {
	runsAnother := func(m *provisionrv1.MemberStatus) bool { return !version.Current.Is(m.GetMember().GetVersion()) }
	if cluster.GetFeatureLevel() != version.Previous.Level || len(members) == 0 || slices.ContainsFunc(members, runsAnother) {
		return nil
	}
	return []Concern{{
		State: Warning, Title: "The upgrade to version " + version.Current.Version + " is not finished",
		Detail: "Its features and safer defaults are off, so that you can still go back to " + version.Previous.Version,
		URL:    "/cluster", Command: "provisionr cluster upgrade --finish",
	}}
}
