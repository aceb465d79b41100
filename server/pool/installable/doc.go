// Package installable checks that a machine can be rebuilt before it is replaced. It asks the machine's agent whether a new machine
// could still install the pool's packages; a pinned version may have left its repository, for example. The leader runs the check before
// it deletes a working machine, and the API runs it to warn users in advance.
package installable
