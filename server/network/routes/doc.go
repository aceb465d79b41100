// Package routes determines how machines in two places (a place is a provider and network) reach each other, and finds the changes that
// would leave a pool without a route.
//
// It does no I/O and relies on what the manifests declare. Actual connectivity is proven by each moved machine before the old machine
// is deleted.
//
// Only pools that are in several places are checked. Other pools may refer to each other across networks with no declared route.
package routes
