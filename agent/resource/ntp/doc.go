// Package ntp configures the time daemon's sources and keeps it enabled and running.
//
// The daemon is chrony, or systemd-timesyncd if the image has it and chrony is neither installed nor requested.
//
// Configured servers and pools are the only sources: the pool, server and makestep lines in the distribution's chrony
// configuration are commented out with a marker, and restored when none are configured. Servers are polled rapidly at first
// (iburst), then every 16 to 64 s. The clock is stepped only during the first updates, so it does not jump later under
// running programs. If none are configured and chrony has replaced another daemon, the servers of that one take their place.
//
// A container cannot set its host's clock, so systemd would skip chrony there. A drop-in removes that condition and runs
// chronyd -x, which only measures the offset. systemd-timesyncd has no such mode and does not run in containers.
package ntp
