// Package signin turns an API token or an OpenID Connect sign-in into a session.
//
// A session is a short-lived token in the replicated state. It therefore works on every server, is listed and revoked like any
// token, and passes the same checks in package auth. It ends with the token that it was made from, or when its user no longer
// lists the claim that matched.
//
// Sign-in uses the authorization code flow with PKCE (RFC 7636). The client keeps one secret, the attempt, from which state,
// nonce and code challenge are derived. Servers store nothing until the sign-in succeeds, and never store the issuer's tokens.
// The issuer is contacted only during a sign-in, so its outage affects neither a server's start nor existing sessions.
package signin
