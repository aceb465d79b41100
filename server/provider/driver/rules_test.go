package driver

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/server/provider"
)

func TestDifferenceLeadsToTheWantedRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rules := rapid.SliceOf(rapid.IntRange(0, 9))
		present, wanted := rules.Draw(t, "present"), rules.Draw(t, "wanted")
		add, remove := Difference(present, wanted, func(r int) int { return r })
		if slices.ContainsFunc(add, func(r int) bool { return slices.Contains(present, r) }) {
			t.Fatalf("add = %v, want no rule that is already present", add)
		}
		slices.Sort(wanted)
		// present + add - remove must equal wanted, so present + add must equal wanted + remove.
		presentAndAdded, wantedAndRemoved := slices.Concat(present, add), slices.Concat(slices.Compact(wanted), remove)
		if !slices.Equal(slices.Sorted(slices.Values(presentAndAdded)), slices.Sorted(slices.Values(wantedAndRemoved))) {
			t.Fatalf("adding %v and removing %v does not give the wanted rules", add, remove)
		}
	})
}

// Each letter is a rule, and the new rule "A" overlaps the old rule "a". room is how many more rules fit in the group. want is the
// sequence of additions (+) and removals (-), followed by the kind of the error, if any.
// Safeguard: A rule is deleted before its replacement exists only if the quota leaves no other way.
func TestOrderOfRuleChanges(t *testing.T) {
	for name, test := range map[string]struct {
		add, remove string
		room        int
		batched     bool
		want        string
	}{
		"new rules come first":                       {"AB", "ab", 2, false, "+A+B-a-b"},
		"obsolete rules make room first":             {"A", "ax", 0, false, "-x+A-a"},
		"one rule is interrupted":                    {"AB", "ba", 0, false, "-a+A-b+B"},
		"a batch is interrupted once":                {"AB", "ab", 0, true, "-a-b+A+B"},
		"a rule stays if its replacement cannot fit": {"CBA", "ax", 0, true, "-x+C" + string(provider.QuotaExceeded)},
	} {
		got := ""
		c := RuleChange[string]{
			Add: strings.Split(test.add, ""), Remove: strings.Split(test.remove, ""), Overlap: strings.EqualFold, Batched: test.batched,
		}
		err := c.Apply(func(rules []string) ([]string, error) {
			for i, r := range rules {
				if test.room == 0 {
					return rules[i:], provider.Errorf(provider.QuotaExceeded, "full")
				}
				test.room--
				got += "+" + r
			}
			return nil, nil
		}, func(rules []string) error {
			test.room += len(rules)
			got += "-" + strings.Join(rules, "-")
			return nil
		})
		if got += string(provider.KindOf(err)); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}
