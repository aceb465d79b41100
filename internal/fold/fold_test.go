package fold

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestNames(t *testing.T) {
	for names, want := range map[string]string{
		"":                               "",
		"web-1":                          "web-1",
		"web-10 web-2 web-1 web-3 web-2": "web-[1-3,10]",
		"web-2 db-1 web-a-1 web-1":       "db-1,web-[1-2],web-a-1",
		"web-007 web-008 web-1 web":      "web,web-1,web-007,web-008",
	} {
		if got := Names(strings.Fields(names)); got != want {
			t.Errorf("Names(%s) = %q, want %q", names, got, want)
		}
	}
}

func TestBriefCountsWhatItLeavesOut(t *testing.T) {
	if got, want := Brief(strings.Fields("a-1 b-1 b-2 b-4 b-6 b-7 c-1"), 3), "a-1,b-[1-2,4] and 3 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestByPutsExceptionsLast(t *testing.T) {
	kernels := map[string]string{"web-1": "5.10", "web-2": "6.1", "web-3": "5.4", "web-10": "6.1"}
	var got [][]string
	for _, g := range By(strings.Fields("web-10 web-3 web-2 web-1"), func(s string) string { return s }, func(s string) string { return kernels[s] }) {
		got = append(got, g.Names)
	}
	if diff := cmp.Diff([][]string{{"web-2", "web-10"}, {"web-1"}, {"web-3"}}, got); diff != "" {
		t.Error(diff)
	}
}
