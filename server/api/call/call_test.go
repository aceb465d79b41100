package call

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoregistry"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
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
	// Try every kind of command, because changedBy panics if a command's "changes" option refers to a field that does not exist.
	kinds := new(raftlogv1.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		cmd := &raftlogv1.Command{}
		cmd.ProtoReflect().Mutable(kinds.Get(i))
		changedBy(cmd)
	}
}

func TestEveryListWithAQueryCanBePaged(t *testing.T) {
	services := provisionrv1.File_provisionr_v1_services_proto.Services()
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			m := services.Get(i).Methods().Get(j)
			if m.Input().Fields().ByName("order_by") == nil || m.IsStreamingServer() {
				continue
			}
			response, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
			if err == nil {
				err = applyQuery(&provisionrv1.ListPoolsRequest{PageSize: 1}, response.New().Interface())
			}
			if err != nil || m.Output().Fields().ByName("next_page_token") == nil {
				t.Errorf("%s needs a default order and next_page_token: %v", m.Name(), err)
			}
		}
	}
}

func FuzzPrecondition(f *testing.F) {
	f.Add(`"1.2.3", W/"4.5.6"`)
	f.Add("")
	f.Fuzz(func(t *testing.T, header string) {
		if p, err := parsePrecondition([]string{header}, nil); err == nil && len(p.Versions) == 0 && header != "*" {
			t.Errorf("If-Match: %s matches every version", header)
		}
	})
}
