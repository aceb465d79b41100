// Package task runs commands at most once, however often the servers request them.
//
// A task's id is written to disk before its command starts, and its result afterwards. A repeated request, from any server and in any
// session, gets the stored result. Commands keep running while the agent is disconnected. They end with the agent, and their result is
// then reported as unknown.
package task
