package api

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// withAddedRecord returns a cluster whose DNS zone shop has two records: www from its manifest, and printer, which was added through
// the records API, as a script would add it.
func withAddedRecord(t *testing.T) restCaller {
	c := newRESTCaller(t)
	c.commit(c.shopZone("{name: www, text: [a]}"))
	c.expect(200, `PUT /v1/zones/shop/records/printer {"text": ["a"]}`)
	return c
}

func (c *cluster) shopZone(records string) *provisionrv1.Object {
	return c.objectWith("Zone", "shop", "domain: shop.test, records: ["+records+"]")
}

// applyZone applies the zone shop, and returns the names of the records that it then has.
func (c *cluster) applyZone(zone *provisionrv1.Object) (names []string) {
	_, err := provisionrv1.NewManifestServiceClient(c.dialAs(admin)).Apply(c.t.Context(), &provisionrv1.ApplyRequest{
		Objects: []*provisionrv1.Object{zone},
	})
	c.must(err)
	for r := range c.store.Read().Records("shop").All() {
		names = append(names, r.Name)
	}
	return names
}

// Safeguard: Applying a Zone deletes only the records of its manifest, and the plan says the same.
func TestZoneKeepsAddedRecords(t *testing.T) {
	c := withAddedRecord(t)
	if got := c.planChanges(c.shopZone("{name: www, text: [a]}"))[0]; got.Action != "none" {
		t.Errorf("the unchanged manifest has the plan %v, want no change", got)
	}
	wantLines(t, "losses", c.planChanges(c.shopZone(""))[0].Losses, "name www.shop.test is removed")
	wantLines(t, "records", c.applyZone(c.shopZone("")), "printer")
	wantLines(t, "records", c.applyZone(c.shopZone("{name: mail, text: [a]}")), "mail", "printer")
}

// Once a manifest lists an added record, the record belongs to the manifest, and is deleted when the manifest omits it.
func TestManifestTakesOverAnAddedRecord(t *testing.T) {
	c := withAddedRecord(t)
	zone := c.shopZone("{name: printer, text: [b]}")
	zone.GetZone().Spec.Records[0].Name = "printer.shop.test"
	wantLines(t, "records", c.applyZone(zone), "printer")
	wantLines(t, "records", c.applyZone(c.shopZone("")))
}

// A record that is written through the records API, even with the same value, survives its removal from the manifest.
func TestScriptTakesOverARecordWithoutChangingIt(t *testing.T) {
	c := withAddedRecord(t)
	c.expect(200, `PUT /v1/zones/shop/records/www {"text": ["a"]}`)
	wantLines(t, "records", c.applyZone(c.shopZone("")), "www", "printer")
}

func TestEditOfAZoneDeletesOnlyTheAddedRecordThatItRemoves(t *testing.T) {
	c := withAddedRecord(t)
	c.expect(200, `PUT /v1/zones/shop/records/scanner {"text": ["a"]}`)
	zone := c.store.Read().WholeZone("shop")
	zone.Spec.Records = slices.Delete(zone.Spec.Records, 1, 2) // removes printer
	wantLines(t, "records", c.applyZone(state.ObjectOf(zone)), "www", "scanner")
	wantLines(t, "records", c.applyZone(c.shopZone("")), "scanner")
}
