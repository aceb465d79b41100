// Package command runs the manifest's commands. A command is a script with a guard that says whether its work is done: either a path
// that must contain data (creates), or a test script that must succeed.
//
// The script runs when its guard is not satisfied. If the manifest says that it may be repeated, it also runs when its inputs have
// changed. Otherwise an edit that leaves the guard satisfied is refused, unless the manifest accepts the earlier result. A guard that
// cannot be evaluated is an error and starts nothing.
//
// A status file, called the note, records each attempt. It prevents a script that stopped half-way from being considered done because
// its path has data, and a script that succeeded without effect from being repeated.
//
// Scripts and variables reach their interpreter through pipes, so they appear in no argument list and in no file.
package command
