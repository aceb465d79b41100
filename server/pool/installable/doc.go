// Package installable asks a working machine whether its replacement could install the pool's packages. The leader asks before it deletes
// the machine, and the API asks in order to warn people beforehand.
package installable
