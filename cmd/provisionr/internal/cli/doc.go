// Package cli assembles the client commands of provisionr: everything except `server` and `dev`. They are grouped by noun in pool,
// machine, workflow, backup, network, access, cluster, deploy, rundeck and start. These packages share code through preview, progress,
// object, target, usage, session and render. They do not import each other, except that backup imports machine and workflow.
//
// Each command consists of a constructor, its flags and a run function. Except for deploy, they use only the selected context,
// and do all I/O through [render.Streams]. Results go to standard output and diagnostics to standard error, so -o json can be piped.
//
// Errors are printed as "provisionr: cannot ...", optionally followed by "hint: ...". Manifest errors use the compiler format
// "FILE:LINE:COLUMN: ...". The exit codes are stable, and listed in docs/how-to/tools/command-line.md.
package cli
