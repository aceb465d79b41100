package prove_test

import (
	"testing"

	"github.com/provisionr/provisionr/agent/prove"
)

func TestCheckOrObservationFailsAProof(t *testing.T) {
	good, bad, unknown := prove.Proven("a", "a"), prove.Failed("a", "b", "mend it"), prove.Unprovable("a", "nothing", "wait")
	for name, tt := range map[string]struct{ resource, seen, want prove.Verdict }{
		"the check fails":                  {bad, good, bad},
		"the check fails, nothing is seen": {bad, unknown, bad},
		"the observation fails":            {good, bad, bad},
		"not checked yet":                  {unknown, good, good},
		"nothing to observe":               {good, prove.Nothing, good},
	} {
		if got := prove.Both(tt.resource, tt.seen); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}
