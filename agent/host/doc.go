// Package host is the agent's interface to the operating system: files below a root, commands, systemd units.
//
// Everything that the agent does to its machine goes through a Host, so that resources are table-tested on a temporary
// directory with scripted commands, and run for real in booted machines.
package host

//test:run race
