// Package firewall defines the meaning of a manifest's firewall rules.
//
// [Of] converts a pool's spec into rules with typed [Source] and [Ports] values. [Firewall.Policy] adds Provisionr's built-in rules to
// form the effective policy, in which the first match wins ([Policy.Decide]).
//
// The firewall on each machine (the host firewall) implements that policy exactly. A cloud firewall group ([Firewall.Cloud]) has only
// allow rules, so where it cannot express the policy it admits less, never more, and reports the difference. There are three
// exceptions, in which the group admits more and the host firewall does the filtering:
//
//   - The canary port is open to the pool. Other machines probe it to prove that the host firewall drops traffic.
//
//   - The port for copying disks is open to the pool.
//
//   - A pool in another network whose addresses do not fit into the group is admitted by its network's range.
//
// The package does no I/O. A [Topology] resolves references such as pool:web.
package firewall
