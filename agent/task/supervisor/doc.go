// Package supervisor runs a user's command in such a way that all processes that it starts can be killed.
//
// Each command has a supervisor: a second process of the agent's program. It enters a systemd scope, so that nothing below it dies with
// the agent, and so that the command's processes can be found if the supervisor itself is killed. It also adopts orphans
// (PR_SET_CHILD_SUBREAPER). The command's processes therefore stay its descendants even if they leave the scope, as they do when su or
// sudo opens a session, and even if systemd does not answer.
//
// On a timeout or cancellation they all get SIGTERM, and SIGKILL after [Grace], and the supervisor returns only when none is left. If the
// command ends by itself, its background processes keep running, and their output is discarded.
package supervisor
