package since

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A message requires the since_level of any field that is set, however deeply the field is nested.
func TestLevel(t *testing.T) {
	since := &descriptorpb.FieldOptions{}
	proto.SetExtension(since, provisionrv1.E_SinceLevel, uint32(7))
	one, many := descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(), descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()
	self, text := descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum(), descriptorpb.FieldDescriptorProto_TYPE_STRING.Enum()
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: new("t.proto"), Package: new("t"), Syntax: new("proto3"),
		MessageType: []*descriptorpb.DescriptorProto{{Name: new("M"), Field: []*descriptorpb.FieldDescriptorProto{
			{Name: new("old"), Number: proto.Int32(1), Label: one, Type: text},
			{Name: new("new"), Number: proto.Int32(2), Label: one, Type: text, Options: since},
			{Name: new("one"), Number: proto.Int32(3), Label: one, Type: self, TypeName: new(".t.M")},
			{Name: new("many"), Number: proto.Int32(4), Label: many, Type: self, TypeName: new(".t.M")},
		}}},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	kind := file.Messages().Get(0)
	with := func(field protoreflect.Name, v protoreflect.Value) *dynamicpb.Message {
		m := dynamicpb.NewMessage(kind)
		m.Set(kind.Fields().ByName(field), v)
		return m
	}
	withNewField := with("new", protoreflect.ValueOfString("x"))
	list := dynamicpb.NewMessage(kind)
	list.Mutable(kind.Fields().ByName("many")).List().Append(protoreflect.ValueOfMessage(withNewField))
	for _, c := range []struct {
		name string
		m    *dynamicpb.Message
		want uint32
	}{
		{"no gated field", with("old", protoreflect.ValueOfString("x")), 0},
		{"at the top level", withNewField, 7},
		{"in a field", with("one", protoreflect.ValueOfMessage(withNewField)), 7},
		{"in a list", list, 7},
	} {
		if level := Level(c.m); level != c.want {
			t.Errorf("%s: level %d, want %d", c.name, level, c.want)
		}
	}
}
