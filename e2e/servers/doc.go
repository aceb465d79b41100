// Package servers tests Provisionr's own servers: installation, upgrades, failover, crashes, full disks and recovery from a backup. It has
// the two end-to-end tests of `make test`, TestMainJob and TestCluster.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package servers

//test:run booted released
