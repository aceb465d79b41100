// Package job names the units and files of a pool's timers, on which servers and agents must agree.
package job

import "strings"

// Dir holds the scripts and variables of all timers.
const Dir = "/usr/local/lib/provisionr/timers"

// prefix keeps a timer such as postgresql or certbot from replacing the units of a package.
const prefix = "timer-"

// Name is the name of a timer in the manifest.
type Name string

// Backup is the timer of backups that need no turn.
const Backup Name = "provisionr-backup"

// Of returns the timer whose script a unit runs, if the unit is named like one that does.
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

// Schedule returns the path of the schedule, as the manifest has it.
func (n Name) Schedule() string { return Dir + "/" + string(n) + ".schedule" }
