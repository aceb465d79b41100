// Package cli implements the client commands of provisionr: everything except `server` and `dev`.
//
// Each command consists of a constructor, its flags and a run function. Commands use only the gRPC API of the selected context,
// and do all I/O through [Streams]. Results go to standard output and diagnostics to standard error, so -o json can be piped.
//
// Errors are printed as "provisionr: cannot ...", optionally followed by "hint: ...". Manifest errors use the compiler format
// "FILE:LINE:COLUMN: ...". The exit code is 0 on success, 1 for an error or a failed proof, 2 for a plan with changes and 130
// after Ctrl-C. The exec and ssh commands return the remote exit code.
package cli
