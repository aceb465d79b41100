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

func TestLikeness(t *testing.T) {
	for _, c := range []struct {
		a, b  string
		equal bool
	}{
		{"the agent of web-1 is silent since 11:40:02", "the agent of web-20 is silent since 11:41:59", true},
		{"nginx[311]: cannot bind 10.0.0.1:80 after 1m2.5s", "nginx[9]: cannot bind 10.0.0.20:80 after 900ms", true},
		{"exit status 1", "exit status 137", false},
		{"cannot bind 10.0.0.1:80", "cannot bind 10.0.0.1:443", false},
		{"cannot reach db-1", "cannot reach db-2", false},
	} {
		if got := Likeness("web-1", c.a) == Likeness("web-20", c.b); got != c.equal {
			t.Errorf("%q and %q are alike: %v, want %v", c.a, c.b, got, c.equal)
		}
	}
}

func TestSayNamesTheMachineWhoseTextItShows(t *testing.T) {
	name, text := func(s string) string { return s }, func(s string) string { return s + " is silent" }
	g := Alike([]string{"web-2", "web-1"}, name, text, true)[0]
	if got, want := g.Title()+": "+g.Say(text), "web-[1-2]: web-1 is silent (as on web-1)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
