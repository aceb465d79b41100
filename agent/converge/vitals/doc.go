// Package vitals monitors the systemd units that the manifest lists. It tracks them over time, because a single query cannot
// distinguish a healthy service from one in a crash loop. Nor does an active wrapper unit show that the servers behind it are running.
//
// A listed unit is evaluated together with its parts: the units that stop with it, the services that a target wants, and the units that
// a socket, timer or path starts. The resulting [Status] is used to verify the service, to repair it, and to decide whether a change
// would interrupt it.
//
// A unit that is down only briefly is not a failure. It is reported as shaky instead, and while any unit is shaky the agent does not
// report the desired state as proven. The monitor never changes a unit, and it sleeps while systemd sends no signals.
package vitals
