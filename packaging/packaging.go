// Package packaging contains the files of the Debian and RPM packages. It embeds the two files that `provisionr cluster up` needs to
// install a server as a systemd service.
package packaging

import _ "embed"

// Unit is the server's systemd unit.
//
//go:embed provisionr.service
var Unit string

// Users describes the server's account, in the format of sysusers.d(5).
//
//go:embed sysusers.conf
var Users string
