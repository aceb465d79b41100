// Package task runs commands at most once, however often the servers request them.
//
// A task's id is written to disk before its command starts, and its result afterwards. A repeated request, from any server and in any
// session, gets the stored result. Its output is masked and then written to a log, which servers read while it grows.
//
// On a real machine a supervisor runs the command and writes both files, so a command outlives the agent. If the
// supervisor dies, the agent ends the command's processes and then reports the result as unknown. Without supervisors, as in simulations,
// commands end with the agent.
//
// Below it, package supervisor runs a command in a second process, which can end all that the command starts.
package task
