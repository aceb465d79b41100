package gce

import (
	"testing"
)

func TestEndlessListFails(t *testing.T) {
	endless := func(string) (page[int], error) { return page[int]{next: "more"}, nil }
	if _, err := scopesOf(connected{}, "disks", endless); err == nil {
		t.Error("an endless list counts as complete")
	}
}
