package api

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func TestCommandsNameWhatTheyChange(t *testing.T) {
	for text, want := range map[string][2]string{
		`put_secret: {secret: {metadata: {name: "s"}}}`: {"secrets", "s"},
		`set_record: {zone: "z" name: "www"}`:           {"records", "z/www"},
		`delete_object: {kind: "pools" name: "p"}`:      {"pools", "p"},
		`revoke: {}`: {},
	} {
		cmd := &raftlogv1.Command{}
		if err := prototext.Unmarshal([]byte(text), cmd); err != nil {
			t.Fatal(err)
		}
		if kind, name := changedBy(cmd); [2]string{kind, name} != want {
			t.Errorf("%s: got %q %q, want %q", text, kind, name, want)
		}
	}
	// An option that names a missing field panics.
	kinds := new(raftlogv1.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		cmd := &raftlogv1.Command{}
		cmd.ProtoReflect().Mutable(kinds.Get(i))
		changedBy(cmd)
	}
}
