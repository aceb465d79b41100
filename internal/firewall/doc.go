// Package firewall defines the meaning of a manifest's firewall rules.
//
// [Parse] converts a pool's spec into rules with typed [Source] and [Ports] values. [Firewall.Policy] adds Provisionr's
// built-in rules to form the effective policy, in which the first match wins ([Policy.Decide]).
//
// The host firewall implements that policy exactly. A cloud firewall group ([Firewall.Cloud]) has only allow rules, so where
// it cannot express the policy it admits less, never more, and reports the difference. The one exception is the canary port:
// the group admits it from the pool itself, so that peers can prove that the host firewall drops it.
//
// The package does no I/O. A [World] resolves references such as pool:web.
package firewall
