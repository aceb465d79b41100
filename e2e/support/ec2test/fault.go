package ec2test

import (
	"net/http"
	"net/url"
	"time"
)

// Call describes a request to the hook that was set with [Server.Inject]. The hook runs before the request takes effect.
type Call struct {
	// Action is the API action, such as RunInstances, GetParameter or AssumeRole.
	Action string
	// Params contains the form parameters as sent. It is nil for a JSON request.
	Params url.Values
	// N counts the calls of this action, from 1.
	N int
}

// Fault describes the faults to inject into one call. The zero value injects none.
type Fault struct {
	// Before makes the call fail without taking effect.
	Before Failure
	// After makes the call fail after it has taken effect.
	After Failure
	// Truncate closes the connection halfway through the body of a successful response.
	Truncate bool
	// Delay is a pause before the call takes effect. Linger is a pause between the effect and the response.
	Delay, Linger time.Duration
	// Stale makes the call see a state that is this much older.
	Stale time.Duration
	// Empty makes a Describe call find no resources, as if it had reached a replica that lost its data.
	Empty bool
}

// Failure is an injected error that replaces a call's real response. The zero value means no failure.
type Failure struct {
	// Drop closes the connection without a response. Code and Status are then ignored.
	Drop bool
	// Code is the API's error code. If only Status is set, the response is an HTML error page, like that of a load balancer.
	Code string
	// Status is the HTTP status. It defaults to the documented status for Code.
	Status int
}

func (f Failure) isZero() bool { return f == Failure{} }

// Dropped returns a Failure that closes the connection without a response.
func Dropped() Failure { return Failure{Drop: true} }

// Throttled returns the Failure for an exceeded rate limit.
func Throttled() Failure {
	return Failure{Code: "RequestLimitExceeded", Status: http.StatusServiceUnavailable}
}

// Unavailable returns the Failure of an overloaded service.
func Unavailable() Failure {
	return Failure{Code: "Unavailable", Status: http.StatusServiceUnavailable}
}

// Internal returns the Failure for an internal server error.
func Internal() Failure {
	return Failure{Code: "InternalError", Status: http.StatusInternalServerError}
}

// BadGateway returns a Failure that responds with a load balancer's HTML error page.
func BadGateway() Failure { return Failure{Status: http.StatusBadGateway} }
