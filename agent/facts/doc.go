// Package facts collects what the agent reports about its machine. It only reads files, so it can run after every full
// check.
package facts
