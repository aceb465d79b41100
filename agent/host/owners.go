package host

// OwnersAttribute is the extended attribute, on a file system's root directory, that maps the numeric user and group IDs on it to
// account names. It is not a file because some programs require an empty data directory. Only root can write to the security namespace
// (xattr(7)).
const OwnersAttribute = "security.provisionr.owners"
