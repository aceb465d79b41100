package packager

// LockFilesDir contains the downloaded packages of the pool's package lock (its pinned package versions) until they are installed. Each
// is named <SHA-256 in hex>.deb.
const LockFilesDir = "/var/cache/provisionr-packages"
