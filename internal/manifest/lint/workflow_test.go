package lint_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/lint"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestScheduleThatNeverFires(t *testing.T) {
	triggers := []*provisionrv1.WorkflowTrigger{{Schedule: "0 0 30 2 *"}, {Schedule: "@every 1h"}, {Event: "PoolReady"}}
	if got := lint.Workflow(&provisionrv1.WorkflowSpec{Triggers: triggers}); len(got) != 1 || !strings.Contains(got[0], "never comes") {
		t.Errorf("got the warnings %q, want one about February 30", got)
	}
}
