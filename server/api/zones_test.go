package api

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A DNS zone's records are stored separately from the zone, but ListZones and Plan both use the zone with its records.
func TestZonesHaveTheirRecords(t *testing.T) {
	c := newCluster(t)
	zone := &provisionrv1.Zone{
		ApiVersion: "provisionr/v1", Kind: "Zone", Metadata: &provisionrv1.Metadata{Name: "lab"},
		Spec: &provisionrv1.ZoneSpec{Domain: "lab.example.org", Ttl: 30, Records: []*provisionrv1.StaticRecord{
			{Name: "b", Addresses: []string{"192.0.2.2", "192.0.2.1"}}, {Name: "a", Text: []string{"x"}},
		}},
	}
	object := &provisionrv1.Object{Kind: &provisionrv1.Object_Zone{Zone: zone}}
	c.commit(object)
	list, err := provisionrv1.NewInfraServiceClient(c.dialAs(viewer)).ListZones(t.Context(), &provisionrv1.ListInfraRequest{})
	c.must(err)
	i := slices.IndexFunc(list.Zones, func(z *provisionrv1.Zone) bool { return z.GetMetadata().GetName() == "lab" })
	if i < 0 || !proto.Equal(list.Zones[i].GetSpec(), zone.GetSpec()) {
		t.Errorf("zones = %v, want lab with its records", list.Zones)
	}
	plan := func() *provisionrv1.Change {
		p, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Plan(t.Context(), &provisionrv1.PlanRequest{
			Objects: []*provisionrv1.Object{object},
		})
		c.must(err)
		return p.Changes[0]
	}
	if change := plan(); change.Action != "none" {
		t.Errorf("plan of the same zone = %v, want no change", change)
	}
	zone.Spec.Records[1].Text = []string{"y"}
	if change := plan(); change.Action != "update" || len(change.Fields) != 1 {
		t.Errorf("plan with a changed record = %v, want an update of one field", change)
	}
}
