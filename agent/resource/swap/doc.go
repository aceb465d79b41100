// Package swap maintains a swap file of the desired size, or disables swap. Containers cannot manage swap.
//
// The file is built under a temporary name, moved into place when complete, and activated by its own systemd unit. An
// existing file at that path that is not a swap file is never touched. The agent deactivates and removes its swap file when
// it is no longer desired at that path. Disabling swap deactivates every swap area and comments out the swap lines in
// fstab(5); they are restored when the setting is removed.
package swap
