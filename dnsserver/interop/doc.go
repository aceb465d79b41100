// Package interop tests the DNS server against other implementations, as packaged by Debian. It contains only tests.
//
//   - The differential test has our server, NSD and Knot serve the same zones, asks all three the same thousands of
//     questions, well-formed and not, and compares what they answer. Every difference is explained by an entry of a
//     table, which docs/reference/dns-differences.md shows.
//   - All three accept each other's cookies.
//   - BIND, NSD and Knot run as secondaries and must converge on the contents of our zones.
//   - Third-party tools verify our signed zones, a validating resolver resolves names in them, and the records that BIND derives
//     for parent zones track a key rollover.
//
// The tests have the build tag machine and need the programs that tools/prerequisites installs: a missing one is a
// failure. Everything listens on free ports of 127.0.0.1, keeps its files in the test's directory, and ends with the test.
package interop
