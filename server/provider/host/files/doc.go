// Package files provides atomic file writes, file locks that work across goroutines and processes, and reading the tail of files
// written by others.
package files
