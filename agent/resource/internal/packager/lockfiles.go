package packager

// LockFilesDir holds the packages of a package lock, as <SHA-256 in hex>.deb, until they are installed.
const LockFilesDir = "/var/cache/provisionr-packages"
