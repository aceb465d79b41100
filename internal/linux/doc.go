// Package linux has the system calls and constants that only Linux offers, so that the packages which use a few of them still compile
// on macOS, for go vet and for editors. On Linux they are those of golang.org/x/sys/unix. Elsewhere the calls fail and the constants mean
// nothing, so the command line for macOS must not link this package.
//
// A file that depends on Linux throughout has a build constraint instead.
package linux
