// Package principal defines the principals of SSH user certificates, which servers sign and machines accept. Each principal defined
// here contains a colon, so it cannot collide with the name of a user or an account.
package principal

// The principals of users who have a cluster-wide role.
const (
	Operator = "role:operator"
	Admin    = "role:admin"
)

// Owner returns the principal of a pool's owners. Every account that is listed for the pool accepts it.
func Owner(pool string) string { return "owner:" + pool }

// Revocable returns the additional principal that a certificate carries for a user name or role: "alice" gives "revocable:alice".
//
// Certificates issued by version 0.4.0 and earlier lack this principal, and can be rejected only by their user's name. A machine checks
// the additional principal before that name, so it can reject a user's old certificates and still accept the same user's new ones.
func Revocable(principal string) string { return "revocable:" + principal }
