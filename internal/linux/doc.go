// Package linux wraps system calls and constants that exist only on Linux, so that packages which use a few of them still compile on
// macOS, for go vet and for editors. On Linux they are aliases for golang.org/x/sys/unix. On other systems the calls fail and the
// constants are placeholders, so the CLI for macOS must not link this package.
//
// A file that depends on Linux throughout has a build constraint instead.
package linux
