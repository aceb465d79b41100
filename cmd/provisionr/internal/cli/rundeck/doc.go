// Package rundeck connects a Rundeck server to the cluster: `rundeck setup` writes its files, which call `rundeck nodes` and
// `rundeck copy`.
//
// No text from a job or an option ever reaches a shell on Rundeck's host. What the comments say of Rundeck's behaviour was read in
// revision 2f047102 of its source (August 2026, before 6.2.0).
package rundeck
