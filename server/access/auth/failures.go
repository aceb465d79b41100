package auth

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/api/journal"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// failuresIn returns, for the audit trail, the items that a successful call's response reports as failed: the names of machines, or the
// formats of undelivered test notifications.
func failuresIn(req, resp any) (failed []string) {
	switch r := resp.(type) {
	case *provisionrv1.ExecResponse:
		badExit := r.GetExit() != 0 && !foundNothing(req, r)
		if r.GetError() != "" || badExit {
			return []string{r.GetMachine()}
		}
	case *provisionrv1.UpgradeAgentsResponse:
		if r.GetState() == "failed" {
			return []string{r.GetMachine()}
		}
	case *provisionrv1.SendTestNoticeResponse:
		for _, d := range r.GetDeliveries() {
			if d.GetError() != "" {
				failed = append(failed, d.GetFormat())
			}
		}
	}
	return failed
}

// foundNothing reports whether the command was a journalctl --grep that exited with 1 because nothing matched, which is not a failure.
func foundNothing(req any, end *provisionrv1.ExecResponse) bool {
	exec, _ := req.(*provisionrv1.ExecRequest)
	_, reads := journal.ParseReadCommand(exec.GetCommand())
	searches := slices.ContainsFunc(exec.GetCommand(), func(arg string) bool { return strings.HasPrefix(arg, "--grep=") })
	return reads && searches && end.GetExit() == 1
}
