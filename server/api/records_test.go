package api

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// withAddedRecord has a zone shop with the record www from a manifest, and printer from a script.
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
	_, err := provisionrv1.NewManifestServiceClient(c.as(admin)).Apply(c.t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{zone}})
	c.ok(err)
	for r := range c.store.Read().Records("shop").All() {
		names = append(names, r.Name)
	}
	return names
}

// Safeguard: Applying a Zone deletes only the records of its manifest, and the plan says the same.
func TestZoneKeepsAddedRecords(t *testing.T) {
	c := withAddedRecord(t)
	if got := c.changes(c.shopZone("{name: www, text: [a]}"))[0]; got.Action != "none" {
		t.Errorf("the unchanged manifest has the plan %v", got)
	}
	sameLines(t, "losses", c.changes(c.shopZone(""))[0].Losses, "name www.shop.test is removed")
	sameLines(t, "records", c.applyZone(c.shopZone("")), "printer")
	sameLines(t, "records", c.applyZone(c.shopZone("{name: mail, text: [a]}")), "mail", "printer")
}

func TestManifestTakesOverAnAddedRecord(t *testing.T) {
	c := withAddedRecord(t)
	zone := c.shopZone("{name: printer, text: [b]}")
	zone.GetZone().Spec.Records[0].Name = "printer.shop.test"
	sameLines(t, "records", c.applyZone(zone), "printer")
	sameLines(t, "records", c.applyZone(c.shopZone("")))
}

func TestScriptTakesOverARecordWithoutChangingIt(t *testing.T) {
	c := withAddedRecord(t)
	c.expect(200, `PUT /v1/zones/shop/records/www {"text": ["a"]}`)
	sameLines(t, "records", c.applyZone(c.shopZone("")), "www", "printer")
}

func TestEditOfAZoneDeletesOnlyTheAddedRecordThatItRemoves(t *testing.T) {
	c := withAddedRecord(t)
	c.expect(200, `PUT /v1/zones/shop/records/scanner {"text": ["a"]}`)
	zone := c.store.Read().WholeZone("shop")
	zone.Spec.Records = slices.Delete(zone.Spec.Records, 1, 2)
	sameLines(t, "records", c.applyZone(state.ObjectOf(zone)), "www", "scanner")
	sameLines(t, "records", c.applyZone(c.shopZone("")), "scanner")
}
