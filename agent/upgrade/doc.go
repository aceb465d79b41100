// Package upgrade replaces the agent's binary and rolls back if the new one does not connect.
//
// Binaries are stored side by side by hash, and the unit runs a symbolic link that is replaced atomically. An upgrade
// downloads and test-runs the new binary, records the upgrade on disk, arms a systemd timer that runs the old binary as a
// watchdog, moves the link and restarts the unit. The new agent completes the upgrade once it has a session. Otherwise the
// watchdog restores the link and starts the old agent, which reports the reason. Timers do not survive a reboot, so a
// drop-in runs the old binary first after one to roll the upgrade back.
package upgrade
