// Package guests boots real virtual machines behind fake APIs of six clouds, and uses them through the real programs.
//
// A profile describes a cloud, and a supervisor starts and stops QEMU processes to match the fake's instances. Every cloud then runs
// the same scenario, called the journey. Everything runs in an isolated network namespace. The tests need root and the build tags
// machine and long.
package guests

//test:run long booted
