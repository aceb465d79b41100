// Package harness starts real Provisionr clusters for the end-to-end tests, and operates them as a user would. It needs root, the build
// tag machine and the programs that `make build` puts into bin/.
//
// A typical test starts a [Cluster], applies a manifest with the command line, and inspects the machines:
//
//	d := harness.StartCluster(t)
//	d.ApplyAndWait(harness.ExampleManifest(t, "zookeeper"))
//	d.WaitProven("zk")
//	d.ExpectOutput("zk-1", "exec", "zk-1", "--", "hostname")
//
// Each cluster has its own directories, ports and subnets, so tests can run in parallel, also in separate processes. It is removed when
// its test ends. [Servers] adds direct connections to three servers, and [UnmanagedMachine] is a machine that no cluster has launched.
//
// A package that uses the harness lies directly below e2e and calls [Main] from TestMain in main_test.go. Its doc.go has the line
// "//test:run booted". A helper that only one package needs belongs in that package.
package harness
