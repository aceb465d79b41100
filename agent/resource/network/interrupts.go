package network

import (
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// interruptions describes the running services that Apply could disconnect, such as "change interface eth0 under nginx.service: -mtu 1500,
// +mtu 9000". The agent defers such a change until the servers permit an interruption. The result is empty if no service runs, or if Apply
// would only restore settings that the agent had applied before.
func (n *network) interruptions(ctx context.Context) (interruption.List, error) {
	s, err := n.readSituation()
	if err != nil {
		return nil, err
	}
	// Drop the first line of the diff, which is a heading with the interface's name.
	_, lines, _ := strings.Cut(s.change.withoutRepairs(s.before).text(s.now), "\n")
	if lines == "" {
		return nil, nil
	}
	return n.pool.Disturb(ctx, "change interface "+s.now.link.Name, strings.ReplaceAll(lines, "\n", ", "))
}

// withoutRepairs returns the change without the settings that are in before, the record of what the agent applied earlier. Applying
// such a setting again only repairs drift.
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
