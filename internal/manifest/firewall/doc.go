// Package firewall defines the meaning of a manifest's firewall rules.
//
// [Of] converts a pool's spec into rules with typed [Source] and [Ports] values. [Firewall.Policy] adds Provisionr's
// built-in rules to form the effective policy, in which the first match wins ([Policy.Decide]).
//
// The host firewall implements that policy exactly. A cloud firewall group ([Firewall.Cloud]) has only allow rules, so where
// it cannot express the policy it admits less, never more, and reports the difference. There are three exceptions, which the host
// firewall narrows: the canary port is open to the pool, so that peers can prove that the host drops it; so is the port for copying
// disks; and a pool elsewhere whose addresses do not fit into the group is admitted by its network's range.
//
// The package does no I/O. A [World] resolves references such as pool:web.
package firewall
