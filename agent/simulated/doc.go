// Package simulated runs agents for any number of simulated machines in one process. Identity, TLS join, link, cache,
// convergence, reports and status are the real code of package agent.
//
// A simulated machine is a directory, to which the real resources write the host name, hosts file and files. Packages,
// accounts, services, firewall, time and resolver are in-memory resources with the names and order of the real ones; each
// changes when its part of the desired state does. Proofs based on convergence report its real result. Proofs that need a
// network (names, clock, firewall, ssh) are simulated and say so. A running service that must restart or stop waits for the
// machine's turn. Commands of operators and workflows succeed and say that they are simulated: nothing runs on the simulation's host.
package simulated
