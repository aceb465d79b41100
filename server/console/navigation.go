package console

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// navigation lists the sections that the caller may open. On a phone, only the Daily sections are visible, and the Groups are behind a
// button.
type navigation struct {
	Daily  []link
	Groups []sectionGroup
}

type sectionGroup struct {
	Title    string
	Sections []link
}

func (r *request) navigation() navigation {
	section := func(text, url, method string) []link { return r.linksIfAllowed(method, "", link{Text: text, URL: url}) }
	var secrets []link
	if r.seesCluster() || r.may(provisionrv1.SecretService_PutSecret_FullMethodName, "") {
		secrets = []link{{Text: "Secrets", URL: "/secrets"}}
	}
	groups := []sectionGroup{
		{"Infrastructure", slices.Concat(
			section("Providers", "/providers", provisionrv1.InfraService_ListProviders_FullMethodName),
			section("Network", "/network", provisionrv1.PoolService_ListReach_FullMethodName),
			section("Names", "/names", provisionrv1.InfraService_ListRecords_FullMethodName),
			secrets,
			[]link{{Text: "Updates", URL: "/updates"}},
			section("Cloud ledger", "/ledger", provisionrv1.InfraService_AuditProvider_FullMethodName),
		)},
		{"Administration", slices.Concat(
			section("Cluster", "/cluster", provisionrv1.ClusterService_ListMembers_FullMethodName),
			section("Audit", "/audit", provisionrv1.ClusterService_ListAuditRecords_FullMethodName),
			section("Users and tokens", "/access", provisionrv1.AccessService_ListUsers_FullMethodName),
			[]link{{Text: "API reference", URL: "/docs"}},
		)},
	}
	return navigation{
		Daily: slices.Concat(
			[]link{{Text: "Overview", URL: "/"}, {Text: "Pools", URL: "/pools"}, {Text: "Machines", URL: "/machines"}},
			section("Workflows", "/workflows", provisionrv1.WorkflowService_ListWorkflows_FullMethodName),
			[]link{{Text: "Events", URL: "/events"}},
		),
		Groups: groups,
	}
}
