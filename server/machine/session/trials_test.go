package session

import (
	"slices"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The server and a peer try the caller's address. An unknown witness makes no attempt.
func TestTryPorts(t *testing.T) {
	listening := ports{}
	m := startServer(t, func(c *Config) { c.Dial = listening.dial })
	a, peer := m.join(t, m.log.launch(t, "zk", 1)), m.join(t, m.log.launch(t, "zk", 2))
	peer.mustConnect(m)
	address := m.log.store.Read().Machine(a.id).GetStatus().GetAddress()
	listening[address+":80"] = ""
	go func() {
		ask := peer.receive(isAsk).GetAsk()
		reached := []*agentv1.Reach{{Port: 81}, {Port: 80, Error: "no answer from " + ask.GetProbe().GetAddress()}}
		peer.send(answer(&agentv1.Answer{Id: ask.GetId(), Kind: &agentv1.Answer_Reached{Reached: &agentv1.ReachList{Reached: reached}}}))
	}()
	resp, err := m.dial(t, a.cert, "127.0.0.1").TryPorts(t.Context(), &agentv1.TryPortsRequest{Trials: []*agentv1.Trial{
		{Ports: []uint32{80, 81}}, {Witness: peer.id, Ports: []uint32{80}}, {Witness: "m-gone", Ports: []uint32{80}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range [][]string{{` 80 "" `, ` 81 "" connection refused`}, {` 80 "" no answer from ` + address}, nil} {
		if got := formatProbes(resp.GetResults()[i].GetReached()); !slices.Equal(got, want) {
			t.Errorf("trial %d: got %q, want %q", i, got, want)
		}
	}
}
