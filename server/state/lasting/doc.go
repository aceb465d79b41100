// Package lasting supports offboarding users. It lists everything that a user can obtain, start or create that outlives a request, such
// as tokens, secrets and workflows, and finds the "leftovers" that remain after the user is removed.
//
// Anything that acts as the user ends with the user's rights. Anything that other people may depend on remains, and is reported
// together with the way to remove it. Tests compare the list with the API's methods and responses, and with the manual.
//
// The state machine calls [Identity], [InForce] and [Shrinks], so a change to their results needs a feature level.
package lasting
