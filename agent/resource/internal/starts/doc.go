// Package starts records the file contents that each systemd unit was started with, to determine which units a change would restart.
//
// A unit's files are those that its entry in the manifest lists, and those that package inputs derives. The record of a run that the agent
// did not start follows from the files' change times: see [Record.Infer] and [Pool.NoteEdits].
//
// Once a change to a unit's files has begun, it is completed even if the machine loses its turn (its permission to interrupt services),
// because running with half a change is worse than a restart. The change is therefore recorded on disk before the first file is
// written. That record expires when the unit is started with the file or the file changes again.
//
// The files in reloadOn have a separate record. Writing such a file triggers a reload even if the write restores the recorded content,
// because somebody may have reloaded the unit in between.
//
// A [Trial] keeps a unit's previous files, so that a change can be rolled back if the unit fails with it.
//
// [Replaced] and [Writers] use /proc to find out which files running processes use. For interpreted code, [Code] also reads dpkg's
// database.
package starts
