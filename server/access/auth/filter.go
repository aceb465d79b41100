package auth

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// Filtered reports whether a method reads many pools, so that the API must remove the rows that its caller may not see.
func Filtered(method string) bool { return scopeOf(method) == filtered }

// onlyForOwners reports whether a caller who relies on per-pool grants must own a pool to call a filtered method.
func onlyForOwners(method string) bool {
	return method == provisionrv1.PoolService_ListReach_FullMethodName || method == provisionrv1.InfraService_ListRecords_FullMethodName
}
