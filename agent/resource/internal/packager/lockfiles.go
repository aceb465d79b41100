package packager

// LockFilesDir is where the agent downloads .deb files before it installs them, if the pool has a package lock. A package lock pins the
// pool's exact package versions; it is unrelated to dpkg's lock files. Each file is named <SHA-256 in hex>.deb.
const LockFilesDir = "/var/cache/provisionr-packages"
