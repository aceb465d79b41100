// Package deploy installs, upgrades and removes a cluster's servers over SSH: `cluster up`, `cluster upgrade` and `cluster down`.
//
// It keeps no state. Each command asks every listed host, decides, and then runs steps, which are the functions of host.sh. A step runs
// to its end on the host even if the workstation goes away, and the next survey waits for it, so a command can be killed and repeated.
// The cluster is asked on a host, as that host's server, so nothing but SSH is needed. Scripts, tokens and keys travel on the standard
// streams of ssh. See docs/adr/0029-cluster-up.md.
package deploy
