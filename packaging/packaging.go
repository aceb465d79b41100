// Package packaging holds the files of the Debian and RPM packages, and gives `cluster up` those that make a server a service.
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
