package prove_test

import (
	"testing"

	"github.com/provisionr/provisionr/agent/prove"
)

// Both combines the check of a resource (such as a file) with an independent observation of the machine. A failure of either fails the
// result. If one of them has no information, the success of the other is enough.
func TestCheckOrObservationFailsAProof(t *testing.T) {
	good, bad, unknown := prove.Proven("a", "a"), prove.Failed("a", "b", "mend it"), prove.Unprovable("a", "nothing", "wait")
	for name, tt := range map[string]struct{ resource, seen, want prove.Verdict }{
		"the check fails":                  {resource: bad, seen: good, want: bad},
		"the check fails, nothing is seen": {resource: bad, seen: unknown, want: bad},
		"the observation fails":            {resource: good, seen: bad, want: bad},
		"not checked yet":                  {resource: unknown, seen: good, want: good},
		"nothing to observe":               {resource: good, seen: prove.Nothing, want: good},
	} {
		if got := prove.Both(tt.resource, tt.seen); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}
