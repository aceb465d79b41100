package gce

import (
	"testing"
)

func TestEndlessListFails(t *testing.T) {
	endless := func(string) (page[int], error) { return page[int]{next: "more"}, nil }
	if _, err := readAllPages(connected{}, "disks", endless); err == nil {
		t.Error("got no error for a list with endless pages")
	}
}
