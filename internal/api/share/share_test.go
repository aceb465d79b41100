package share

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

func TestPlacesAreBounded(t *testing.T) {
	p := &Limit{Total: 3, Each: 2}
	var back []func()
	for _, id := range []string{"m-1", "m-1", "m-2"} {
		release, err := p.Take(id)
		if err != nil {
			t.Fatal(err)
		}
		back = append(back, release)
	}
	if _, err := p.Take("m-3"); !errs.Is(err, errs.Exhausted) {
		t.Errorf("a fourth: %v", err)
	}
	back[2]()
	if _, err := p.Take("m-1"); !errs.Is(err, errs.Exhausted) {
		t.Errorf("a third of one holder: %v", err)
	}
	back[0]()
	back[1]()
	if p.all != 0 || len(p.taken) != 0 {
		t.Errorf("%d are left, of %v", p.all, p.taken)
	}
}
