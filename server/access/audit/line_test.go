package audit

import (
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func setEveryField(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); f.Kind() {
		case protoreflect.MessageKind:
			if f.Name() != "scope" { // Only the callers in workflow runs have one.
				setEveryField(m.Mutable(f).Message())
			}
		case protoreflect.EnumKind:
			m.Set(f, protoreflect.ValueOfEnum(2))
		case protoreflect.Int32Kind:
			m.Set(f, protoreflect.ValueOfInt32(120))
		case protoreflect.Int64Kind:
			m.Set(f, protoreflect.ValueOfInt64(1e9))
		default:
			m.Set(f, protoreflect.ValueOfString(string(f.Name())+"\"\n\x00<é"))
		}
	}
}

// The hand-written JSON encoding must cover every field of AuditRecord.
func TestLineHasEveryField(t *testing.T) {
	want, got := &provisionrv1.AuditRecord{}, &provisionrv1.AuditRecord{}
	setEveryField(want.ProtoReflect())
	line, err := new(Trail).encode(want)
	if err == nil {
		err = protojson.Unmarshal(line, got)
	}
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("%s does not decode to %v: %v", line, want, err)
	}
}
