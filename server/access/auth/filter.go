package auth

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// Filtered reports whether the response of a gRPC method must be filtered for the caller. For example, a user who has a role only on
// pool "web" may call ListPools, but must see only that pool. Such methods are marked METHOD_SCOPE_FILTERED in the .proto files, and
// package api removes the other rows.
func Filtered(method string) bool { return scopeOf(method) == filtered }

// onlyForOwners reports whether a filtered method is restricted further. A caller without a sufficient cluster-wide role may call it
// only if one of the caller's grants (per-pool permissions) has "owner: true".
func onlyForOwners(method string) bool {
	return method == provisionrv1.PoolService_ListReach_FullMethodName || method == provisionrv1.InfraService_ListRecords_FullMethodName
}
