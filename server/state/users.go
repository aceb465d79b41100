package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// HighestRole returns the highest role that a user has, on the whole cluster or on any pool.
func HighestRole(user *provisionrv1.User) provisionrv1.Role {
	role := user.GetSpec().GetRole()
	for _, g := range user.GetSpec().GetGrants() {
		role = max(role, g.GetRole())
	}
	return role
}

// RoleOnPool returns the role that a user has on one pool.
func RoleOnPool(user *provisionrv1.User, pool string) provisionrv1.Role {
	role := user.GetSpec().GetRole()
	for _, g := range user.GetSpec().GetGrants() {
		if g.GetPool() == pool {
			role = max(role, g.GetRole())
		}
	}
	return role
}
