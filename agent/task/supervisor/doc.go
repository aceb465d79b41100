// Package supervisor runs a person's command so that all that it starts can be ended.
//
// Each command has a supervisor: a second process of the agent's program. It enters a systemd scope, so that nothing below it dies with
// the agent, and so that the command's processes can be found if the supervisor itself is killed. It also adopts orphans
// (PR_SET_CHILD_SUBREAPER). The command's processes therefore stay its descendants even if they leave the scope, as they do when su or
// sudo opens a session, and even if systemd does not answer.
//
// On a timeout or cancellation they all get SIGTERM, and SIGKILL after [Grace], and the supervisor returns only when none is left. If the
// command ends by itself, what it has left behind keeps running, and the output of that is discarded.
package supervisor
