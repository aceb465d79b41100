package auth

import (
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// scope says how a method relates to pools, and so whether a role on single pools is enough to call it.
type scope int

const (
	// wholeCluster methods need their role on the whole cluster. It is the default, so that a new method fails closed.
	wholeCluster scope = iota
	// noPool methods reveal nothing about any pool.
	noPool
	// filtered methods read many pools. The door removes the rows of those that the caller may not see.
	filtered
	// poolField methods act on the pool in the request's field pool, and poolName methods on that in its field name.
	poolField
	poolName
	// machineName methods act on the machine in the request's field name.
	machineName
	// selector methods act on a machine or on pool/NAME.
	selector
	// manifest methods act on the request's objects, which must all be pools.
	manifest
)

var scopes = map[string]scope{
	provisionrv1.AccessService_GetSession_FullMethodName:  noPool,
	provisionrv1.AccessService_EndSession_FullMethodName:  noPool,
	provisionrv1.ClusterService_GetCluster_FullMethodName: noPool,

	provisionrv1.PoolService_ListPools_FullMethodName:       filtered,
	provisionrv1.MachineService_ListMachines_FullMethodName: filtered,
	provisionrv1.RolloutService_ListRollouts_FullMethodName: filtered,
	provisionrv1.EventService_ListEvents_FullMethodName:     filtered,
	provisionrv1.EventService_WatchEvents_FullMethodName:    filtered,
	provisionrv1.WatchService_Watch_FullMethodName:          filtered,

	provisionrv1.PoolService_GetPool_FullMethodName:    poolName,
	provisionrv1.PoolService_ScalePool_FullMethodName:  poolName,
	provisionrv1.PoolService_DeletePool_FullMethodName: poolName,

	provisionrv1.PoolService_ListProofs_FullMethodName:       poolField,
	provisionrv1.PoolService_VerifyPool_FullMethodName:       poolField,
	provisionrv1.PoolService_MeasureClocks_FullMethodName:    poolField,
	provisionrv1.RolloutService_GetRollout_FullMethodName:    poolField,
	provisionrv1.RolloutService_PauseRollout_FullMethodName:  poolField,
	provisionrv1.RolloutService_ResumeRollout_FullMethodName: poolField,
	provisionrv1.RolloutService_AbortRollout_FullMethodName:  poolField,
	provisionrv1.RolloutService_UndoRollout_FullMethodName:   poolField,
	provisionrv1.RolloutService_ListRevisions_FullMethodName: poolField,
	provisionrv1.RolloutService_DiffRevisions_FullMethodName: poolField,

	provisionrv1.MachineService_GetMachine_FullMethodName:     machineName,
	provisionrv1.MachineService_ExplainMachine_FullMethodName: machineName,
	provisionrv1.MachineService_ListResources_FullMethodName:  machineName,
	provisionrv1.MachineService_GetConsole_FullMethodName:     machineName,
	provisionrv1.MachineService_DeleteMachine_FullMethodName:  machineName,
	provisionrv1.MachineService_RebootMachine_FullMethodName:  machineName,
	provisionrv1.MachineService_ReplaceMachine_FullMethodName: machineName,
	provisionrv1.MachineService_RemoveMachine_FullMethodName:  machineName,

	provisionrv1.MachineService_Exec_FullMethodName:          selector,
	provisionrv1.MachineService_UpgradeAgents_FullMethodName: selector,

	provisionrv1.ManifestService_Plan_FullMethodName:         manifest,
	provisionrv1.ManifestService_PlanMachines_FullMethodName: manifest,
	provisionrv1.ManifestService_Apply_FullMethodName:        manifest,
}

// poolsOf returns the pools that a request acts on. The name "" stands for the whole cluster, and for anything unknown.
func (d *Door) poolsOf(method string, req any) (pools []string) {
	if r, ok := req.(interface{ GetPool() string }); ok && r.GetPool() != "" {
		pools = append(pools, r.GetPool())
	}
	poolOfMachine := func(name string) string { return d.config.State().MachineNamed(name).GetSpec().GetPool() }
	switch scopes[method] {
	case wholeCluster:
		return []string{""}
	case noPool, filtered:
		return pools
	case poolName:
		pools = append(pools, req.(interface{ GetName() string }).GetName())
	case machineName:
		pools = append(pools, poolOfMachine(req.(interface{ GetName() string }).GetName()))
	case selector:
		name, isPool := strings.CutPrefix(req.(interface{ GetSelector() string }).GetSelector(), "pool/")
		if !isPool {
			name = poolOfMachine(name)
		}
		pools = append(pools, name)
	case manifest:
		for _, o := range req.(interface{ GetObjects() []*provisionrv1.Object }).GetObjects() {
			pools = append(pools, o.GetPool().GetMetadata().GetName())
		}
		plan, _ := req.(*provisionrv1.PlanRequest)
		for _, d := range plan.GetDeletions() {
			if d.GetKind() != "Pool" {
				return []string{""}
			}
			pools = append(pools, d.GetName())
		}
	}
	if len(pools) == 0 {
		return []string{""}
	}
	return pools
}
