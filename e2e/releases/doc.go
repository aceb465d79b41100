// Package releases runs the tests, manuals and examples of each earlier release against today's programs: `make test-releases`.
// Every difference must be in testdata/differences.txt, and everything in that file must occur.
//
//	cli       the release's scripts, with today's command line. Their server is the release's fake, whose canned answers they expect.
//	host      its tests that start servers and operate them by the manual
//	e2e       its manual, with the curl commands of the API, and its tests of gRPC, REST and bad input; machines are simulated
//	examples  its examples are validated, and planned unless they bring a provider
//	script    testdata/session.txt as a script
//	terminal  the same, started from a terminal at which nobody answers
//
// All but the first run against today's server twice: with today's command line, and with the release's.
//
// The tests of server/api, Schemathesis among them, cannot be pointed at a server: they build the API inside their own process, around
// fake agents and clouds, and write to its state. Those of client and client/terraform talk to no real server. Not run either are the
// other tests of e2e, which boot machines, inject faults or need further programs, and the long tests.
package releases
