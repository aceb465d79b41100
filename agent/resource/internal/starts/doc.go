// Package starts records the file contents that each unit was started with, to determine what a change would restart.
//
// Once a change to a unit's files has begun it is completed, even if the machine loses its turn: running on half a change
// is worse than a restart. The change is therefore recorded on disk before the first file is written. That record expires
// when the unit is started with the file or the file changes again.
//
// The files in reloadOn have a record of their own. Writing one makes a reload due even if it gets its recorded content back,
// because somebody may have reloaded the unit in between.
//
// While a change is on [Trial], the unit's previous files are kept, so that it can have them back.
//
// [Replaced] and [Writers] tell from /proc what running processes do with files. For interpreted code, [Code] also asks dpkg's database.
package starts
