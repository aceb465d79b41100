package spec_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An object without differences is not applied, so Diff must see every change that matters.
func TestDiffSeesSubtleChanges(t *testing.T) {
	workflow := func(fields string) *provisionrv1.Object {
		objects, err := spec.Parse("w.yaml", []byte("{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: w}, spec: {"+fields+"}}"))
		if err != nil {
			t.Fatal(err)
		}
		return objects[0]
	}
	const ask, act = "{name: ask, approve: {}}", "{name: act, tell: done}"
	parameter := func(fields string) string { return "steps: [" + ask + "], parameters: [{name: p, " + fields + "}]" }
	for _, c := range []struct{ before, after, want string }{
		{"steps: [" + act + "," + ask + "]", "steps: [" + ask + "," + act + "]", "spec.steps: act, ask -> ask, act"},
		{parameter(""), parameter(`default: ""`), `spec.parameters[p].default:  -> ""`},
		{parameter(`choices: ["a, b"]`), parameter("choices: [a, b]"), `spec.parameters[p].choices: ["a, b"] -> ["a","b"]`},
	} {
		got := spec.Diff(workflow(c.before), workflow(c.after))
		if len(got) != 1 || got[0].Path+": "+got[0].Before+" -> "+got[0].After != c.want {
			t.Errorf("got %v, want %s", got, c.want)
		}
	}
}

func poolOf(s *provisionrv1.PoolSpec) *provisionrv1.Object {
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{Spec: s}}}
}

func TestDiffOfLongTextShowsEveryChange(t *testing.T) {
	file := func(text string) *provisionrv1.Object {
		return poolOf(&provisionrv1.PoolSpec{Files: []*provisionrv1.File{{Path: "/f", Content: &text}}})
	}
	between := strings.Repeat("same\n", 100)
	before, after := "local0\n"+between+":8080\n", "local1\n"+between+":8081\n"
	want := []*provisionrv1.FieldChange{{
		Path: "spec.files[/f].content", Before: before, After: after,
		Diff: "@@ -1,4 +1,4 @@\n-local0\n+local1\n same\n same\n same\n@@ -99,4 +99,4 @@\n same\n same\n same\n-:8080\n+:8081\n",
	}}
	if diff := cmp.Diff(want, spec.Diff(file(before), file(after)), protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

func TestDiffShowsOrderOfFirewallRules(t *testing.T) {
	rules := func(names string) *provisionrv1.Object {
		f := &provisionrv1.Firewall{}
		for name := range strings.SplitSeq(names, ", ") {
			f.Rules = append(f.Rules, &provisionrv1.FirewallRule{Name: name})
		}
		return poolOf(&provisionrv1.PoolSpec{Firewall: f})
	}
	for _, after := range []string{"allow, drop", "new, drop, allow"} {
		if got := spec.Diff(rules("drop, allow"), rules(after)); len(got) == 0 || got[0].Path != "spec.firewall.rules" || got[0].After != after {
			t.Errorf("got %v, want the order %s", got, after)
		}
	}
}

func TestDiffIgnoresTheOrderOfAZonesRecords(t *testing.T) {
	zone := func(records ...*provisionrv1.StaticRecord) *provisionrv1.Object {
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Zone{Zone: &provisionrv1.Zone{Spec: &provisionrv1.ZoneSpec{Records: records}}}}
	}
	a, b := &provisionrv1.StaticRecord{Name: "a"}, &provisionrv1.StaticRecord{Name: "b"}
	if got := spec.Diff(zone(a, b), zone(b, a)); got != nil {
		t.Errorf("got %v, want nothing", got)
	}
}

func TestDiffIsEmptyOnlyForEqualPools(t *testing.T) {
	word := rapid.SampledFrom([]string{"", "a", "a ", "a\n", "a, a", "0", "1"})
	record := rapid.Custom(func(t *rapid.T) *provisionrv1.StaticRecord {
		return &provisionrv1.StaticRecord{Name: word.Draw(t, "name"), Addresses: rapid.SliceOfN(word, 0, 2).Draw(t, "addresses")}
	})
	rapid.Check(t, func(t *rapid.T) {
		old := rapid.SliceOfN(record, 1, 4).Draw(t, "records")
		now := rapid.Permutation(old).Draw(t, "order")
		if rapid.Bool().Draw(t, "edit") {
			now[len(now)-1] = record.Draw(t, "record")
		}
		before, after := poolOf(&provisionrv1.PoolSpec{Records: old}), poolOf(&provisionrv1.PoolSpec{Records: now})
		if got := spec.Diff(before, after); (len(got) == 0) != proto.Equal(before, after) {
			t.Fatalf("got %v for %v and %v, want differences exactly if they are unequal", got, old, now)
		}
	})
}
