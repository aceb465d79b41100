package session

import (
	"fmt"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The pool has used the secret "other" for another repository, and has just got revision 2 of "repo". No machine has that yet.
//
// Safeguard: A machine gets only the passwords that its pool has for its repository, and may not remove a key that is in use.
func TestOtherPasswords(t *testing.T) {
	m := startServer(t, func(c *Config) { c.Secrets = openSecrets{} })
	pool := func(repository, secret string) *provisionrv1.Object {
		return poolObject("app", &provisionrv1.PoolSpec{
			Size: 2, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
			Backups: &provisionrv1.Backups{Paths: []string{"/srv"}, Repository: repository, Secret: secret},
		})
	}
	m.log.mustCommit(t, putSecret("other", 1), putSecret("repo", 1), apply(pool("/mnt/a", "other")), apply(pool("/mnt/b", "repo")))
	first, second := m.join(t, m.log.launch(t, "app", 1)), m.join(t, m.log.launch(t, "app", 2))
	m.log.mustCommit(t, putSecret("repo", 2))
	ask := func(by *fakeAgent, revision uint64) (string, error) {
		request := &agentv1.OtherPasswordsRequest{Present: &agentv1.SecretRef{Name: "repo", Revision: revision}}
		answer, err := m.dial(t, by.cert, "127.0.0.1").OtherPasswords(t.Context(), request)
		return fmt.Sprintf("%q %d %v", answer.GetPasswords(), answer.GetAhead(), answer.GetUnused()), errs.FromRPC(err)
	}
	for by, want := range map[*fakeAgent]string{first: `["value 1 of repo"] 0 false`, second: `["value 1 of repo"] 1 false`} {
		if got, err := ask(by, 2); got != want {
			t.Errorf("got %s and %v, want %s", got, err, want)
		}
	}
	if got, err := ask(first, 1); !errs.Is(err, errs.Conflict) {
		t.Errorf("with an outdated password: got %s and %v, want Conflict", got, err)
	}
	if got, err := ask(m.join(t, m.log.launch(t, "zk", 1)), 2); err == nil {
		t.Errorf("a machine of another pool got %s", got)
	}
}
