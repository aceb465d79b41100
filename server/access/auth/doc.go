// Package auth authenticates and authorizes all API calls and writes the audit log.
//
// A call passes in two steps. [Door.Handler] authenticates each HTTP request, gRPC and REST alike, before any of its
// body is read, and puts a [Session] into the context. The interceptors then look up the method's required_role, which
// is an option in the .proto files, and compare it with the caller's. A call without a session, or to a method without a role, is
// refused, so an omission fails closed.
//
// A caller that lacks the role on the whole cluster may have it on single pools. A method's option scope says which pools a request
// acts on, or that its response is filtered. Methods without that option are refused to such callers.
//
// A caller authenticates with a client certificate (users and members, not agents) or a token, as "Authorization: Bearer TOKEN" or as
// the password of Basic authentication. A header wins over a certificate because a browser presents certificates unasked. Credentials
// are checked against the state at each request and again while a stream runs, so that a disabled user, a deleted token or a retired
// authority takes effect at once.
//
// Audit: every refused call, and every call that needs more than the role viewer, is logged once with caller, method
// and outcome. Request bodies, tokens and certificates are never logged.
package auth
