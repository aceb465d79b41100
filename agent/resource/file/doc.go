// Package file manages the pool's files, directories and symbolic links, with their mode and owner, or their absence. A
// file's content is a literal, a rendered template or a secret.
//
// Every check compares content, so it also finds a change that preserves size and times. Templates (see internal/manifest/tmpl) can
// use the machine, the pool's members, variables and secrets; their output depends only on the desired state. Secrets are
// fetched on first use, and no diff or error shows a secret or the content it replaced. Owners are looked up in passwd(5)
// and group(5) at every check, because packages and users earlier in the run may create them.
//
// A mode or owner that the manifest omits keeps its original value. The original file is backed up once in
// [conffile.KeptDir]. When a file leaves the manifest the original is restored; without one, the file is removed, unless it
// is a non-empty directory. A service that was started with the file is then restarted.
//
// The manifest may manage only parts of a file: single lines and blocks. The rest is left alone, and the parts are taken out again when
// they leave the manifest. A file with ifMissing belongs to its program once it is written, and is never restored or removed.
//
// If a validate command covers one of the pending changes, all of them are first made in a throwaway copy of the machine's files, and the
// command runs there. No real file changes until it succeeds.
//
// A directory is applied before its contents. Missing parents get mode 0755 and the owner of the manifest's entries in them
// if those have a single owner, otherwise root. A directory never replaces, and is never replaced by, another type of file.
// A directory marked absent is removed only if it is empty.
package file
