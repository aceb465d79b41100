// Package timezone sets the /etc/localtime link (localtime(5)) and, on Debian and its derivatives, /etc/timezone.
//
// The zone must exist in tzdata, because a dangling link silently means UTC. When the time zone leaves the manifest, the
// original one is restored.
package timezone
