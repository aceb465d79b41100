package link_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/agenttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The server of this test stands for one cluster after the other.
func becomeCluster(s *agenttest.Server, takeover *agentv1.Takeover) {
	s.Lock()
	defer s.Unlock()
	s.Trust = proto.CloneOf(s.Trust)
	s.Trust.Takeover = takeover
}

// Safeguard: An agent that has obeyed a rebuilt cluster obeys no earlier one, even after a restart, and shows it why.
func TestAgentRefusesASupersededCluster(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	newer := &agentv1.Takeover{Id: 2, Server: "s1", Signature: []byte("signed")}
	becomeCluster(s, newer)
	r, stop := startLink(t, h)
	first := awaitSession(t, s)
	first.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Ask{Ask: &agentv1.Ask{Kind: &agentv1.Ask_Reboot{Reboot: &agentv1.Reboot{}}}}})
	receive(t, r.answered)
	stop()

	becomeCluster(s, &agentv1.Takeover{Id: 1, Server: "s1", Signature: []byte("signed")})
	startLink(t, h)
	older := awaitSession(t, s)
	if !proto.Equal(older.Hello.Takeover, newer) {
		t.Errorf("the agent shows %v, want %v", older.Hello.Takeover, newer)
	}
	receive(t, older.Context().Done())
}
