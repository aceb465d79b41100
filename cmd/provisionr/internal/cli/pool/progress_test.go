package pool

import (
	"errors"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// After a timeout, the last line of `apply` gives the reason from the server's last response to Wait.
func TestTimeoutGivesTheServersReason(t *testing.T) {
	g := &goal{pool: "web", lastResponse: &provisionrv1.WaitResponse{
		Result:     provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT,
		Conditions: []*provisionrv1.Condition{{Type: provisionrv1.ConditionType_CONDITION_TYPE_SETTLED, Message: "web-1 is rebooting"}},
	}}
	got := lastLine(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web"}}, []*goal{g})
	if want := "pool web has not finished changing: web-1 is rebooting"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// If `apply` times out while it waits for an automatic rollback, its error must still say that the user's change was rolled back.
func TestTimeoutSaysThatTheChangeWasRolledBack(t *testing.T) {
	w := &poolWaiter{pools: []string{"web"}, goals: []*goal{{pool: "web", rolledBack: errors.New("undone")}}}
	got := w.waitError(t.Context(), waitFlags{}, poolSnapshot{}).Error()
	if want := "the change to pool web was rolled back; the rollback continues"; !strings.Contains(got, want) {
		t.Errorf("got %q, want it to contain %q", got, want)
	}
}
