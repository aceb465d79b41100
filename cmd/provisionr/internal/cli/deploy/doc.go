// Package deploy installs, upgrades and removes a cluster's servers over SSH: `cluster up`, `cluster upgrade` and `cluster down`.
//
// It keeps no state. Each command first surveys the hosts listed in the cluster file (cluster.yaml), which means that it collects facts
// about their current state. It then decides what to change, and runs steps on the hosts. Each step is a shell function in host.sh. A
// step runs to completion even if the user's workstation disconnects, and the next survey waits for it, so a command can safely be
// killed and repeated.
//
// API calls are made on a host, with the credentials of that host's server, so the workstation needs only SSH access. Scripts, tokens
// and keys are passed through the standard streams of ssh. See docs/adr/0029-cluster-up.md.
package deploy
