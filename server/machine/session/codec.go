package session

import (
	"slices"

	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// minSharedBytes is the size in bytes from which sharing a body is cheaper than copying it.
const minSharedBytes = 4 << 10

// sharingCodec is a gRPC codec that avoids copying large byte fields. A server sends the same immutable configuration or member list to
// many agents, and gRPC's own codec would copy it for each. sharingCodec encodes the rest of the message, and appends the large field
// as a reference to the original bytes. The result is ordinary protobuf.
//
// Sharing matters for memory: gRPC's codec takes a buffer of 1 MiB for a body of 40 KiB, so 1,000 queued messages would need about 1
// GiB. BenchmarkCodec compares the two codecs.
type sharingCodec struct{ encoding.CodecV2 }

func newSharingCodec() sharingCodec { return sharingCodec{encoding.GetCodecV2(grpcproto.Name)} }

// Marshal encodes v, sharing a large Component.body or MemberUpdate.changes. Other messages go to gRPC's codec.
func (c sharingCodec) Marshal(v any) (mem.BufferSlice, error) {
	m, _ := v.(*agentv1.ServerMessage)
	if component := m.GetComponent(); len(component.GetBody()) >= minSharedBytes {
		rest := state.ShallowCopy(component)
		rest.Body = nil
		encoded, err := encodeWith(rest, encodeField(rest, "body", mem.SliceBuffer(component.Body)))
		return encodeField(m, "component", encoded...), err
	}
	pools := m.GetUpdate().GetMembers()
	if !slices.ContainsFunc(pools, func(pool *agentv1.MemberUpdate) bool { return len(pool.Changes) >= minSharedBytes }) {
		return c.CodecV2.Marshal(v)
	}
	update := state.ShallowCopy(m.GetUpdate())
	update.Members = nil
	var members mem.BufferSlice
	for _, pool := range pools {
		rest := state.ShallowCopy(pool)
		rest.Changes = nil
		encoded, err := encodeWith(rest, encodeField(rest, "changes", mem.SliceBuffer(pool.Changes)))
		if err != nil {
			return nil, err
		}
		members = append(members, encodeField(update, "members", encoded...)...)
	}
	encoded, err := encodeWith(update, members)
	return encodeField(m, "update", encoded...), err
}

// encodeWith returns the encoding of a message, followed by further fields of it that are encoded already.
func encodeWith(m proto.Message, fields mem.BufferSlice) (mem.BufferSlice, error) {
	encoded, err := proto.Marshal(m)
	return append(mem.BufferSlice{mem.SliceBuffer(encoded)}, fields...), err
}

// encodeField returns the encoding of a field that holds bytes or an encoded message.
func encodeField(of proto.Message, name protoreflect.Name, value ...mem.Buffer) mem.BufferSlice {
	header := protowire.AppendTag(nil, of.ProtoReflect().Descriptor().Fields().ByName(name).Number(), protowire.BytesType)
	header = protowire.AppendVarint(header, uint64(mem.BufferSlice(value).Len()))
	return append(mem.BufferSlice{mem.SliceBuffer(header)}, value...)
}
