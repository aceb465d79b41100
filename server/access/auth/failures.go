package auth

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/api/journal"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// failuresIn returns the items that a response reports as failed although the call itself returned no error, so that the audit trail
// does not record the call as "ok". The items are the machines on which a command or an agent upgrade failed, or the message formats of
// the targets that did not receive a test notification.
func failuresIn(req, resp any) (failed []string) {
	switch r := resp.(type) {
	case *provisionrv1.ExecResponse:
		badExit := r.GetExit() != 0 && !isEmptyJournalSearch(req, r)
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

// isEmptyJournalSearch reports whether the command was a journalctl --grep that exited with 1 because nothing matched, which is not a failure.
func isEmptyJournalSearch(req any, end *provisionrv1.ExecResponse) bool {
	exec, _ := req.(*provisionrv1.ExecRequest)
	_, reads := journal.ParseReadCommand(exec.GetCommand())
	searches := slices.ContainsFunc(exec.GetCommand(), func(arg string) bool { return strings.HasPrefix(arg, "--grep=") })
	return reads && searches && end.GetExit() == 1
}
