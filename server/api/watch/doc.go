// Package watch turns a series of state snapshots into the stream of changes for one client's watch.
//
// A [Watcher] compares the rows written since its last snapshot with the rows that it has sent. A slow client therefore skips
// intermediate states instead of building up a backlog. Each batch of changes ends with a bookmark, from which a later watch can
// resume. Secrets and keys cannot be watched.
package watch
