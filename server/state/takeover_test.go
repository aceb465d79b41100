package state

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: A user from a restored snapshot gets no access through single sign-on before an admin has confirmed the user.
func TestUnconfirmedClusterSuspendsNewSessionsFromSingleSignOn(t *testing.T) {
	cluster := &provisionrv1.Cluster{Incarnation: 2, Takeover: &provisionrv1.Takeover{Id: 1}}
	for claim, want := range map[string]bool{"group:ops": true, "": false} {
		session := &provisionrv1.Token{
			Metadata: &provisionrv1.Metadata{Version: &provisionrv1.Version{Incarnation: 2}}, Session: &provisionrv1.SessionOrigin{Claim: claim},
		}
		if got := SuspendsToken(cluster, session); got != want {
			t.Errorf("a session with the claim %q: suspended = %t, want %t", claim, got, want)
		}
	}
}
