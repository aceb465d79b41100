package pkg

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// If a package's repository lacks the pinned version, choosing a version must fail instead of picking another.
func TestPinIsNotReplacedWhenTheRepositoryLacksIt(t *testing.T) {
	p := &packages{manager: &apt{}, want: []*agentv1.Package{{Name: "db", Version: "1.0", Repository: "vendor"}}}
	in := &installed{versions: map[string]string{"db": "1.0"}}
	c := p.diff(in, &packageNotes{})
	if err := p.chooseVersion(c, in, "db", "vendor", []string{"2.0"}); !errs.Is(err, errs.NotFound) {
		t.Errorf("got %v and installs %v, want the version to be missing", err, c.install)
	}
}
