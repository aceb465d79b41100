// Package interop tests the DNS server against other implementations, as packaged by Debian. It contains only tests.
//
//   - The differential test loads the same zones into our server, NSD and Knot, sends each the same thousands of valid and malformed
//     queries, and compares the responses. Every difference must be explained by an entry in a table, from which
//     docs/reference/dns-differences.md is generated.
//   - All three accept each other's cookies.
//   - BIND, NSD and Knot run as secondaries and must converge on the contents of our zones.
//   - Third-party tools verify our signed zones, a validating resolver resolves names in them, and the records that BIND derives
//     for parent zones track a key rollover.
//
// The tests have the build tag machine and need the programs that tools/prerequisites installs: a missing one is a
// failure. Everything listens on free ports of 127.0.0.1, keeps its files in the test's directory, and ends with the test.
package interop
