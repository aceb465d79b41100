// Package job defines the names of the systemd units and files that implement a pool's timers (scheduled scripts). Servers and agents
// must agree on these names.
package job

import "strings"

// Dir holds the scripts and variables of all timers.
const Dir = "/usr/local/lib/provisionr/timers"

// prefix begins every unit name, so that a timer named postgresql or certbot does not replace the units of a package.
const prefix = "timer-"

// Name is the name of a timer in the manifest.
type Name string

// Backup is the timer that runs backups which do not need a turn, the permission to interrupt a service.
const Backup Name = "provisionr-backup"

// Of is the inverse of [Name.Service]: "timer-cleanup.service" gives "cleanup". It reports false if the unit's name has another form.
func Of(service string) (Name, bool) {
	n := Name(strings.TrimSuffix(strings.TrimPrefix(service, prefix), ".service"))
	return n, n.Service() == service
}

// Timer returns the unit that has the schedule.
func (n Name) Timer() string { return prefix + string(n) + ".timer" }

// Service returns the unit that runs the script.
func (n Name) Service() string { return prefix + string(n) + ".service" }

// Script returns the path of the script.
func (n Name) Script() string { return Dir + "/" + string(n) + ".run" }

// Environment returns the path of the script's variables.
func (n Name) Environment() string { return Dir + "/" + string(n) + ".env" }

// Schedule returns the path of the file that contains the schedule as written in the manifest.
func (n Name) Schedule() string { return Dir + "/" + string(n) + ".schedule" }
