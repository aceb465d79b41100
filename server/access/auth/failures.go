package auth

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/api/journal"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// failuresIn returns the machines, or the formats of notices, that a response reports as failed although its call succeeds.
func failuresIn(req, resp any) (failed []string) {
	switch r := resp.(type) {
	case *provisionrv1.ExecResponse:
		if r.GetError() != "" || r.GetExit() != 0 && !foundNothing(req, r) {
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

// foundNothing reports whether a search of logs has ended without a match, which is no failure.
func foundNothing(req any, end *provisionrv1.ExecResponse) bool {
	exec, _ := req.(*provisionrv1.ExecRequest)
	_, reads := journal.Reads(exec.GetCommand())
	searches := slices.ContainsFunc(exec.GetCommand(), func(arg string) bool { return strings.HasPrefix(arg, "--grep=") })
	return reads && searches && end.GetExit() == 1
}
