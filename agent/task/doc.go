// Package task runs commands at most once, however often the servers request them.
//
// A task's id is written to disk before its command starts, and its result afterwards. A repeated request, from any server and in any
// session, gets the stored result. Its output is masked and then written to a log, which servers read while it grows.
//
// On a real machine a supervisor (package supervisor) runs the command and writes both files, so a command outlives the agent. If the
// supervisor dies, the agent ends the command's processes and then reports the result as unknown. Without supervisors, as in simulations,
// commands end with the agent.
package task
