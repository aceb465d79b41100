// Package controlplane tests and measures clusters of real server processes: under faults, through an upgrade and a rollback,
// and beside etcd.
//
// The tests need root, the build tag machine and bin/provisionr. They run in network, mount and PID namespaces of their own, so
// they cannot reach the host's network, and the kernel removes their processes and mounts when they end. Each server has a
// further network namespace with its own address on a bridge.
package controlplane

//test:run alone seeded released
