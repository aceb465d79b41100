package zone_test

import (
	"fmt"
	"testing"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// A single call of With can add more names to an empty zone than one hash shard can store (65,535), and another call can remove them
// all.
func TestManyAtOnce(t *testing.T) {
	const n = 70_000
	cfg := zone.Config{Origin: "z.test", Serial: 1, TTL: 30, Mode: zone.Presigned, NS: []zone.NameServer{{Name: "ns.other.test"}}}
	empty := mustBuild(t, cfg)
	additions, removals := make([]zone.Change, n), make([]zone.Change, n)
	for i := range n {
		name := fmt.Sprintf("h-%d.z.test.", i)
		removals[i] = zone.Change{Name: name}
		additions[i] = zone.Change{Name: name, Records: []zone.Record{zone.Text(name, "x")}}
		cfg.Records = append(cfg.Records, additions[i].Records...)
	}
	full, err := empty.With(2, additions)
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Serial = 2; full.Len() != mustBuild(t, cfg).Len() {
		t.Errorf("%d names, want as many as Build gives", full.Len())
	}
	for _, c := range additions {
		found := 0
		for range full.Records(c.Name) {
			found++
		}
		if found != 1 {
			t.Fatalf("%s has %d records, want 1", c.Name, found)
		}
	}
	again, err := full.With(1, removals)
	if err != nil {
		t.Fatal(err)
	}
	assertSame(t, empty, again)
}
