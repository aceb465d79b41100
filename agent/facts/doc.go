// Package facts collects what the agent reports about its machine. It only reads files, so it can run after every full
// check.
//
// Its subpackage hardware provides values for templates, and reclaim waits for a cloud's notice that it will take back a spot machine.
package facts
