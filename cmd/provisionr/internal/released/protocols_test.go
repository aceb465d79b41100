package released

import (
	"fmt"
	"strings"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// protocols adds all messages, enums, RPCs and REST routes to the surface: the list of public names that later releases must keep. They
// define the API, manifests, stored data, and the protocols between servers and agents.
func (s surface) protocols() {
	seen := map[string]bool{}
	var file func(protoreflect.FileDescriptor)
	file = func(f protoreflect.FileDescriptor) {
		if seen[f.Path()] || strings.HasPrefix(f.Path(), "google/") || strings.HasPrefix(f.Path(), "buf/") {
			return
		}
		seen[f.Path()] = true
		s.types(f)
		s.services(f.Services())
		for i := range f.Imports().Len() {
			file(f.Imports().Get(i).FileDescriptor)
		}
	}
	file(agentv1.File_agent_v1_agent_proto)
	file(memberv1.File_member_v1_member_proto)
	file(raftlogv1.File_raftlog_v1_log_proto)
	file(provisionrv1.File_provisionr_v1_services_proto)
}

// types adds the messages and enums of a file or message.
func (s surface) types(in interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}) {
	for i := range in.Enums().Len() {
		values := in.Enums().Get(i).Values()
		for n := range values.Len() {
			s.add("enum "+string(in.Enums().Get(i).FullName()), string(values.Get(n).Name()), fmt.Sprint(values.Get(n).Number()))
		}
	}
	for i := range in.Messages().Len() {
		m := in.Messages().Get(i)
		if m.IsMapEntry() {
			continue
		}
		thing := "message " + string(m.FullName())
		s.add(thing, "", "")
		for n := range m.Fields().Len() {
			s.add(thing, string(m.Fields().Get(n).Name()), field(m.Fields().Get(n)))
		}
		s.types(m)
	}
}

// field describes a field's number, presence and type, and its JSON name if that is not the default.
func field(f protoreflect.FieldDescriptor) string {
	text := fmt.Sprint(f.Number(), " ")
	switch {
	case f.IsMap():
		text += "map " + kind(f.MapKey()) + " " + kind(f.MapValue())
	case f.IsList():
		text += "repeated " + kind(f)
	case f.HasOptionalKeyword():
		text += "optional " + kind(f)
	case f.ContainingOneof() != nil:
		text += kind(f) + " of " + string(f.ContainingOneof().Name())
	default:
		text += kind(f)
	}
	if f.JSONName() != usualJSON(string(f.Name())) {
		text += " in JSON " + f.JSONName()
	}
	return text
}

func kind(f protoreflect.FieldDescriptor) string {
	switch {
	case f.Message() != nil:
		return relativeName(f.Message(), f)
	case f.Enum() != nil:
		return relativeName(f.Enum(), f)
	}
	return f.Kind().String()
}

// relativeName returns the name of the type d as the file of in would write it: without that file's own package.
func relativeName(d, in protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), string(in.ParentFile().Package())+".")
}

func usualJSON(name string) string {
	words := strings.Split(name, "_")
	for i, w := range words {
		if i > 0 && w != "" {
			words[i] = strings.ToUpper(w[:1]) + w[1:]
		}
	}
	return strings.Join(words, "")
}

func (s surface) services(services protoreflect.ServiceDescriptors) {
	stream := map[bool]string{true: "stream "}
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for n := range methods.Len() {
			m := methods.Get(n)
			s.add("service "+string(services.Get(i).FullName()), string(m.Name()), fmt.Sprintf("%s%s to %s%s",
				stream[m.IsStreamingClient()], relativeName(m.Input(), m), stream[m.IsStreamingServer()], relativeName(m.Output(), m)))
			rule, _ := proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule)
			for _, r := range append(rule.GetAdditionalBindings(), rule) {
				s.route(r, string(m.Name()))
			}
		}
	}
}

func (s surface) route(r *annotations.HttpRule, method string) {
	for verb, path := range map[string]string{
		"GET": r.GetGet(), "POST": r.GetPost(), "PUT": r.GetPut(), "PATCH": r.GetPatch(), "DELETE": r.GetDelete(),
	} {
		if path != "" {
			s.add("REST", verb+" "+path, strings.TrimSpace(method+" "+r.GetBody()))
		}
	}
}
