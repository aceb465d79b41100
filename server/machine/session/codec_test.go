package session

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestLargeBodyArrivesWithoutBeingCopied(t *testing.T) {
	server := start(t, nil)
	a := server.join(t, server.log.launch(t, "zk", 1))
	a.mustConnect(server)
	body := bytes.Repeat([]byte("0123456789"), shareFrom)
	members := []*agentv1.MemberUpdate{{Pool: "db", Digest: 1, Changes: body}, {Pool: "web", Digest: 2}}
	for name, m := range map[string]*agentv1.ServerMessage{
		"component": {Kind: &agentv1.ServerMessage_Component{Component: &agentv1.Component{Hash: []byte("hash"), Body: body}}},
		"update":    {Kind: &agentv1.ServerMessage_Update{Update: &agentv1.Update{PoolGeneration: 3, Wait: true, Members: members}}},
	} {
		encoded, err := newSharingCodec().Marshal(m)
		isBody := func(b mem.Buffer) bool { return b.Len() > 0 && &b.ReadOnlyData()[0] == &body[0] }
		if err != nil || !slices.ContainsFunc(encoded, isBody) {
			t.Errorf("%s: the encoding does not refer to the body; error: %v", name, err)
		}
		want := proto.Clone(m)
		server.find(a.id).out.add(m)
		a.hear(func(got *agentv1.ServerMessage) bool { return proto.Equal(got, want) })
	}
}
