// Package cli assembles the client commands of provisionr: everything except `server` and `dev`. They are grouped by noun in pool,
// machine, workflow, network, access, cluster, deploy and rundeck, which do not know each other and stand on preview, object, target, usage,
// session and render.
//
// Each command consists of a constructor, its flags and a run function. Except for deploy, they use only the selected context,
// and do all I/O through [render.Streams]. Results go to standard output and diagnostics to standard error, so -o json can be piped.
//
// Errors are printed as "provisionr: cannot ...", optionally followed by "hint: ...". Manifest errors use the compiler format
// "FILE:LINE:COLUMN: ...". The exit codes are stable, and listed in docs/cli.md.
package cli
