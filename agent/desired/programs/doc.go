// Package programs stores the Provisionr binaries that the servers distribute, addressed by SHA-256.
//
// A binary is stored as /usr/local/lib/provisionr/NAME-HASH, where HASH is the first twelve hex digits. A file of that name
// is always complete: downloads go to a .part file, which a later attempt resumes.
package programs
