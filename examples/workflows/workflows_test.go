package workflows

import "testing"

func TestEachIsFoundByItsName(t *testing.T) {
	all, err := All()
	if err != nil || len(all) < 6 {
		t.Fatalf("%d workflows, %v; want at least 6", len(all), err)
	}
	for _, w := range all {
		if _, err := Read(w.Name); err != nil || w.Description == "" {
			t.Errorf("%s: error %v, description %q; want a readable workflow with a description", w.Name, err, w.Description)
		}
	}
}
