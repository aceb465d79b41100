// Package cgroup keeps the processes of a machine in a cgroup2 directory of its own, on pure cgroup2 hosts and hybrid ones, so that
// they can be limited and reliably killed.
package cgroup
