// Package grant decides which changes to a pool are allowed by a grant, which gives a user a role on that pool only.
//
// The operator of a pool is root on its machines, and so can read everything that the machines receive. A change is therefore refused
// if it would give the machines a resource of another pool or of the cloud account that the grant does not list. Only changes are
// checked: settings that an operator of the whole cluster has put into a pool may stay. A field of the spec that is neither marked
// grantable nor handled here cannot be changed.
package grant
