package pool

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// lastLine returns the final line that a command such as `apply` prints after waiting for pool p, for example "pool web is ready: 3 of
// 3 machines are up to date".
//
// Each goal names a pool and the version of its spec that the command waited for, and contains the servers' last response. The line
// says "ready" only if that version was fully rolled out. A command that waits for a deletion has no goals.
func lastLine(p *provisionrv1.Pool, goals []*goal) string {
	name, status := p.GetMetadata().GetName(), p.GetStatus()
	i := slices.IndexFunc(goals, func(g *goal) bool { return g.pool == name })
	if i < 0 || p.GetMetadata().GetDeleted() != nil {
		return fmt.Sprintf("pool %s is being deleted: %s", name, status.GetMessage())
	}
	size, upToDate := p.GetSpec().GetSize(), status.GetUpToDate()
	count, message := upToDateText(upToDate, size), status.GetMessage()
	if p.GetRollout().GetHalted() != "" {
		message = "" // The error that follows explains the halt.
	} else if response := goals[i].lastResponse; response.GetResult() == provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT {
		message = cmp.Or(findings.Condition(response.GetConditions(), provisionrv1.ConditionType_CONDITION_TYPE_SETTLED).GetMessage(), message)
	}
	switch {
	case goals[i].lastResponse.GetResult() != provisionrv1.WaitResult_WAIT_RESULT_REACHED:
		return fmt.Sprintf("pool %s has not finished changing: %s", name, cmp.Or(message, count))
	case goals[i].rolledBack != nil:
		return fmt.Sprintf("pool %s is ready again, but without the change", name)
	case upToDate < size && message != "":
		return fmt.Sprintf("pool %s is ready: %s; %s", name, count, message)
	}
	return fmt.Sprintf("pool %s is ready: %s", name, count)
}

// upToDateText returns a clause such as "2 of 3 machines are up to date".
func upToDateText(n, size uint32) string {
	switch {
	case size == 0:
		return "its size is 0"
	case size == 1 && n == 0:
		return "its machine is not up to date"
	case size == 1:
		return "its machine is up to date"
	case n == 1:
		return fmt.Sprintf("1 of %d machines is up to date", size)
	}
	return fmt.Sprintf("%d of %d machines are up to date", n, size)
}
