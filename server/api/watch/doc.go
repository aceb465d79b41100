// Package watch turns a series of snapshots into the messages of one client's watch.
//
// A [Watcher] compares the rows written since its last snapshot with what it sent before, so a slow reader gets the newest state late, and
// never a backlog.
// Each batch ends with a bookmark, from which a later watch can resume. Secrets and keys cannot be watched.
package watch
