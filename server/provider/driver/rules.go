package driver

import (
	"slices"

	"github.com/provisionr/provisionr/server/provider"
)

// Difference returns the wanted rules that are missing, and the present ones that are not wanted or are there twice. Both keep their order.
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

// PlanRules compares rules by their texts. The plan names each once, and does not depend on the order in which a cloud lists them.
func PlanRules(present, wanted []string) provider.FirewallPlan {
	present = slices.Compact(slices.Sorted(slices.Values(present)))
	add, remove := Difference(present, wanted, func(text string) string { return text })
	return provider.FirewallPlan{Add: add, Remove: remove}
}

// RuleChange is what remains to be done to a group whose rules cannot be replaced in one call.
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

// AddAll is the first half of Apply. With QuotaExceeded, add returns the rules that did not fit, and old ones are removed early.
func (c *RuleChange[T]) AddAll(add func([]T) ([]T, error), remove func([]T) error) (err error) {
	for len(c.Add) > 0 {
		if c.Add, err = add(c.Add); provider.KindOf(err) != provider.QuotaExceeded {
			return err
		}
		early := c.dispensable()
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

// dispensable returns the old rules that make room next. One that stands in for a new rule goes only if nothing else helps and that is
// sure to, since its traffic is interrupted in between.
func (c *RuleChange[T]) dispensable() []T {
	unwanted := slices.DeleteFunc(slices.Clone(c.Remove), c.StandsIn)
	switch {
	case len(unwanted) > 0, len(c.Remove) < len(c.Add):
		return unwanted
	case c.Batched:
		return slices.Clone(c.Remove)
	}
	// The one that the next rule replaces is closed for the shortest time.
	next := slices.IndexFunc(c.Remove, func(r T) bool { return c.Overlap(r, c.Add[0]) })
	return []T{c.Remove[max(0, next)]}
}

// StandsIn reports whether a present rule admits some of what a missing one will.
func (c *RuleChange[T]) StandsIn(present T) bool {
	return slices.ContainsFunc(c.Add, func(r T) bool { return c.Overlap(present, r) })
}
