package session

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestLargeBodyArrivesWithoutBeingCopied(t *testing.T) {
	server := startServer(t, nil)
	a := server.join(t, server.log.launch(t, "zk", 1))
	a.mustConnect(server)
	body := bytes.Repeat([]byte("0123456789"), minSharedBytes)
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
		a.receive(func(got *agentv1.ServerMessage) bool { return proto.Equal(got, want) })
	}
}

// BenchmarkCodec compares sharingCodec with gRPC's codec. It encodes one component for 100 agents and frees the buffers only afterwards,
// as when the messages wait for the network. queued-B/agent is the size of the buffers that each waiting message has to itself.
func BenchmarkCodec(b *testing.B) {
	const agents = 100
	sharing := newSharingCodec()
	for _, kib := range []int{8, 40, 500} {
		body := make([]byte, kib<<10)
		message := &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Component{Component: &agentv1.Component{Body: body}}}
		for name, codec := range map[string]encoding.CodecV2{"sharing": sharing, "grpc": sharing.CodecV2} {
			b.Run(fmt.Sprintf("%dKiB/%s", kib, name), func(b *testing.B) {
				queuedBytes := 0
				for b.Loop() {
					var queued mem.BufferSlice
					for range agents {
						encoded, err := codec.Marshal(message)
						if err != nil {
							b.Fatal(err)
						}
						queued = append(queued, encoded...)
					}
					for _, buffer := range queued {
						if data := buffer.ReadOnlyData(); len(data) > 0 && &data[0] != &body[0] {
							queuedBytes += cap(data)
						}
					}
					queued.Free()
				}
				b.ReportMetric(float64(queuedBytes)/float64(b.N*agents), "queued-B/agent")
			})
		}
	}
}
