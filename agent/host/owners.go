package host

// OwnersAttribute is the extended attribute of a file system's top directory that says which account each ID stands for. A file there
// would trouble programs that want an empty data directory. Only root can write to this namespace (xattr(7)).
const OwnersAttribute = "security.provisionr.owners"
