package spec

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

func checkUser(d *document, u *provisionrv1.UserSpec) {
	if u != nil && u.Role == provisionrv1.Role_ROLE_UNSPECIFIED && len(u.Grants) == 0 {
		d.complain("spec.role", "viewer, operator or admin", "is missing")
	}
	d.unique("spec.grants", len(u.GetGrants()), func(i int) (string, string) { return "pool", u.Grants[i].GetPool() })
	for i, g := range u.GetGrants() {
		if g.GetRole() == provisionrv1.Role_ROLE_ADMIN {
			d.complain(join(at("spec.grants", i), "role"), "use viewer or operator", "admin applies only to the whole cluster")
		}
	}
}
