// Package clouds tests the life cycle of pools on faulty clouds. It runs the real control loop, state machine and providers, with the
// vendors' real SDKs, against a fake server for each vendor. A proxy in between injects faults chosen by a seed, while servers crash
// and leaders are deposed.
//
// The proxy cuts connections, or responds with 503 or the vendor's throttling error, before or after a call takes effect. It also
// delays calls, truncates responses, replays lists that are up to a minute old, and delays calls until another leader has taken over.
// Every run checks these invariants:
//
//   - When a pool is stable, its instances in the cloud match its machines in the state. When it is deleted, no instance, volume,
//     interface, disk or group is left.
//   - No machine is created twice, and no slot has two live machines, except while it moves.
//   - A pool that moves to another vendor always has a ready machine, and leaves nothing behind.
//   - A live instance is terminated only if the state calls for that at that moment.
//
// Time is virtual, and all connections are in memory. A run depends only on its seed and on how the scheduler orders simultaneous
// events. To repeat one run:
//
//	TEST_DEPTH=full go test ./e2e/clouds -run 'TestRuns/aws' -v -args -first 17 -runs 1
//
// tools/fault-runs runs thousands of seeds.
package clouds
