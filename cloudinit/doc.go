// Package cloudinit renders the cloud-init input of a new machine. [Render] returns the user-data, a small #cloud-config document.
// [MetaData] and [NetworkConfig] return the other two NoCloud files, for providers where Provisionr writes the seed itself. [Adopt]
// returns an equivalent shell script for an existing machine.
//
// Rendering is deterministic, so a new leader renders the same bytes that an earlier leader launched the machine with.
//
// The user-data only writes files and starts a systemd unit. That unit runs a bootstrap script, which downloads the agent from any
// server that responds, verifies its SHA-256 hash and starts it. The script reports its progress to the servers in small HTTPS requests
// called beacons. The unit runs again at each boot until the agent is installed, and changes nothing afterwards.
//
// Every value is validated against a narrow set of characters before it is quoted, so no value can inject a line, a key or a command.
// The join token is written only to /etc/provisionr/bootstrap.json. Beacons carry a separate token derived from it, because they are
// sent without verifying the server's certificate.
package cloudinit

//test:run ci
