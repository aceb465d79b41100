package network

import (
	"context"
	"slices"
	"strings"
)

// Interrupts implements converge.Interrupting. Changing the interface's settings may interrupt all running services, but repairing
// drift does not.
func (n *network) Interrupts(ctx context.Context) (string, error) {
	s, err := n.readSituation()
	if err != nil {
		return "", err
	}
	_, lines, _ := strings.Cut(s.change.withoutRepairs(s.before).text(s.now), "\n")
	if lines == "" {
		return "", nil
	}
	return n.pool.Under(ctx, "change interface "+s.now.link.Name, strings.ReplaceAll(lines, "\n", ", "))
}

// withoutRepairs returns the change without the parts that only repair drift.
func (c change) withoutRepairs(before record) change {
	if c.mtu == before.MTU {
		c.mtu = 0
	}
	c.newAddresses = subtract(c.newAddresses, before.Addresses)
	c.newRoutes = subtract(c.newRoutes, before.Routes)
	return c
}

func subtract[T comparable](list, known []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return slices.Contains(known, x) })
}
