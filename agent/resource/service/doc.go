// Package service manages systemd units: their unit file or drop-in, and whether they are masked, running and enabled. SysV
// init scripts are treated as units.
//
// Services are applied last, after their packages, files, accounts, names, time and firewall. A unit is restarted when the
// content of its inputs differs from what it was started with: its unit files, its restartOn files, and those that package inputs
// derives. That includes running daemons that the pool does not list. The hashes are stored on disk, so a change made while the
// agent was down counts, and rewriting identical content does not. A listed unit is also restarted when an executable or a
// library of any of its processes has been replaced, for example by a package upgrade. Units that it wraps (its parts)
// are started too if they are down. Package vitals finds them, diagnoses a failed start, and monitors a unit that systemd is (re)starting.
//
// A unit is reloaded when its reloadOn files have changed or were rewritten, unless it is restarted anyway. If it has no confirm
// command, and a [witness] sees no sign of the reload, a restart follows in the machine's turn.
//
// Unit files are written only if systemd ignores none of their lines. Units start, restart and reload in the order of their After= and
// Before=; [decide] says which of these is due.
//
// If a working unit fails after a change to its files, the previous files are restored, with those of the other units that the same
// desired state has changed. The change is reported as rejected, and is not tried again until the pool changes or an operator asks.
//
// A oneshot unit runs once, and again when its files change. A unit listed as stopped is not interrupted when a timer, path
// or socket has activated it. For a template only the files are managed; its instances are separate services, which restart
// when the template changes.
//
// Before its first start, a service may wait for ports on other machines and have its data created. Both are separate
// resources of kind startup. Until they succeed, the unit is neither written nor enabled, so a reboot does not start it.
//
// An administrator's unit file is backed up before it is replaced, and restored when the manifest no longer provides one.
// The agent recognizes its own unit files and drop-ins by their first line and removes them when they leave the manifest.
// When a whole service leaves, units defined by the agent are stopped first, including template instances. A packaged
// service keeps its running, enabled and masked state.
package service
