package driver

import (
	"slices"

	"github.com/provisionr/provisionr/server/provider"
)

// Difference compares firewall rules by key. add has the wanted rules that are missing, and remove has the present rules that are
// unwanted or duplicated. Both keep the order of the input.
func Difference[T any, K comparable](present, wanted []T, key func(T) K) (add, remove []T) {
	missing := map[K]bool{}
	for _, r := range wanted {
		missing[key(r)] = true
	}
	for _, r := range present {
		if !missing[key(r)] {
			remove = append(remove, r)
		}
		delete(missing, key(r))
	}
	for _, r := range wanted {
		if missing[key(r)] {
			add = append(add, r)
		}
		delete(missing, key(r))
	}
	return add, remove
}

// PlanRules returns the plan that turns the present rules into the wanted rules, both given as text. The plan names each rule once, and
// does not depend on the order in which a cloud lists the rules.
func PlanRules(present, wanted []string) provider.FirewallPlan {
	present = slices.Compact(slices.Sorted(slices.Values(present)))
	add, remove := Difference(present, wanted, func(text string) string { return text })
	return provider.FirewallPlan{Add: add, Remove: remove}
}

// RuleChange contains the pending additions and removals for a firewall group whose rules cannot be replaced in one API call.
type RuleChange[T comparable] struct {
	Add, Remove []T
	// Overlap reports whether some packet may match both rules.
	Overlap func(a, b T) bool
	// Batched says that many rules take no longer to add than one.
	Batched bool
}

// Apply adds the new rules and then removes the old ones, so that traffic which both allow is not interrupted.
func (c *RuleChange[T]) Apply(add func([]T) ([]T, error), remove func([]T) error) error {
	if err := c.AddAll(add, remove); err != nil || len(c.Remove) == 0 {
		return err
	}
	return remove(c.Remove)
}

// AddAll adds the new rules, which is the first half of Apply. If the group is full, add must return QuotaExceeded and the rules that
// did not fit. AddAll then removes some old rules early to make room, and retries.
func (c *RuleChange[T]) AddAll(add func([]T) ([]T, error), remove func([]T) error) (err error) {
	for len(c.Add) > 0 {
		if c.Add, err = add(c.Add); provider.KindOf(err) != provider.QuotaExceeded {
			return err
		}
		early := c.rulesToRemoveEarly()
		if len(early) == 0 {
			return err
		}
		if err := remove(early); err != nil {
			return provider.Uncertain(err)
		}
		c.Remove = slices.DeleteFunc(c.Remove, func(r T) bool { return slices.Contains(early, r) })
	}
	return nil
}

// rulesToRemoveEarly returns the old rules to remove next in order to make room in a full group. It prefers rules that overlap no new
// rule. Removing an overlapping rule interrupts its traffic until the new rule is added, so that is a last resort, used only if there
// are enough old rules to make room for all new rules.
//
// For example, to replace "tcp 80" and "tcp 22" with "tcp 80-90", it returns "tcp 22", so that port 80 stays open throughout.
func (c *RuleChange[T]) rulesToRemoveEarly() []T {
	unwanted := slices.DeleteFunc(slices.Clone(c.Remove), c.StandsIn)
	switch {
	case len(unwanted) > 0, len(c.Remove) < len(c.Add):
		return unwanted
	case c.Batched:
		return slices.Clone(c.Remove)
	}
	// Pick the old rule that the next new rule replaces, because its traffic is interrupted for the shortest time.
	next := slices.IndexFunc(c.Remove, func(r T) bool { return c.Overlap(r, c.Add[0]) })
	return []T{c.Remove[max(0, next)]}
}

// StandsIn reports whether a present rule allows some of the traffic of a rule that is still to be added.
func (c *RuleChange[T]) StandsIn(present T) bool {
	return slices.ContainsFunc(c.Add, func(r T) bool { return c.Overlap(present, r) })
}
