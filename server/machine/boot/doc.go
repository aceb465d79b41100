// Package boot serves machines that have no identity yet, on the API port under /boot/v1/: the agent binary, beacons that report boot
// progress, and the join script for existing machines.
//
// The script requires the machine's join token. Nothing else here is secret or trusted: the machine verifies the binary against a hash
// in its user-data, and a beacon only updates the boot stage of the machine whose beacon token it carries. Concurrent downloads,
// beacons per second and request size are limited; excess requests get 503 or 429 and are retried.
package boot
