package need

import (
	"fmt"
	"strings"
	"testing"
)

// recorder is a testing.TB that records a skip or failure instead of ending the test.
type recorder struct {
	testing.TB
	outcome string
}

func (r *recorder) Skipf(format string, args ...any) {
	r.outcome = "skip: " + fmt.Sprintf(format, args...)
}
func (r *recorder) Fatalf(format string, args ...any) {
	r.outcome = "fail: " + fmt.Sprintf(format, args...)
}

func TestWhatIsMissingSkipsExceptInCI(t *testing.T) {
	for _, c := range []struct{ ci, program, want string }{
		{"", "true", "pass"},
		{"true", "true", "pass"},
		{"", "no-such-program", "skip: needs no-such-program: "},
		{"true", "no-such-program", "fail: needs no-such-program: "},
	} {
		t.Setenv("CI", c.ci)
		found, ran := &recorder{t, "pass"}, &recorder{t, "pass"}
		Program(found, "sh", c.program)
		Command(ran, c.program, c.program)
		if !strings.HasPrefix(found.outcome, c.want) || !strings.HasPrefix(ran.outcome, c.want) {
			t.Errorf("CI=%s, %s: got %q and %q, want %q", c.ci, c.program, found.outcome, ran.outcome, c.want)
		}
	}
}
