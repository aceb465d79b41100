package firewall

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Moved returns the ports, such as "tcp 8080", that a change closes to everybody while it opens others. A service may be leaving them, so
// they stay open until the change is proven. The agent applies the same rule to its own form of the firewall.
func Moved(before, after *provisionrv1.PoolSpec) []string {
	was, _ := Of(before) // Validation refuses rules that give an error.
	is, _ := Of(after)
	if len(is.portsNotIn(was)) == 0 {
		return nil
	}
	return was.portsNotIn(is)
}

// portsNotIn returns the ports that f allows, other than that of sshd, and that the other firewall allows to nobody.
func (f Firewall) portsNotIn(other Firewall) (only []string) {
	for _, r := range f.Rules {
		for _, ports := range r.Ports {
			for _, part := range split(ports, other.Rules) {
				allows := func(o Rule) bool {
					return !o.Drop && (o.Protocol == All || o.Protocol == r.Protocol) && covers(o.Ports, part)
				}
				name := string(r.Protocol) + " " + part.String()
				if !r.Drop && r.Name != "ssh" && !slices.ContainsFunc(other.Rules, allows) && !slices.Contains(only, name) {
					only = append(only, name)
				}
			}
		}
	}
	return only
}
