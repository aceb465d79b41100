package spec

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestKeyboardInteractiveNeedsAuthenticationMethods(t *testing.T) {
	settings := map[string]string{"KbdInteractiveAuthentication": "yes"}
	check := func() Problems {
		d := newDocument("", &workBudget{})
		checkSSH(d, &provisionrv1.Ssh{Settings: settings})
		return d.problems
	}
	if got := check(); len(got) != 1 {
		t.Errorf("without AuthenticationMethods: problems = %v, want one", got)
	}
	for _, withoutKey := range []string{"any", "keyboard-interactive", "publickey keyboard-interactive"} {
		settings["AuthenticationMethods"] = withoutKey
		if got := check(); len(got) != 1 {
			t.Errorf("with AuthenticationMethods %q: problems = %v, want one", withoutKey, got)
		}
	}
	settings["AuthenticationMethods"] = "publickey,keyboard-interactive"
	if got := check(); len(got) != 0 {
		t.Errorf("with AuthenticationMethods: problems = %v, want none", got)
	}
}
