// Package facts collects what the agent reports about its machine. It only reads files, so it can run after every full
// check.
//
// Below it, package hardware answers templates, and reclaim waits for a cloud's notice to a spot machine.
package facts
