package spec

import (
	"iter"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The names of fields that have the same meaning for every kind of provider.
const ownerField, regionField = "owner", "region"

// kindField returns the field of ProviderSpec.type that is set, or nil.
func kindField(p *provisionrv1.Provider) protoreflect.FieldDescriptor {
	m := p.GetSpec().ProtoReflect()
	return m.WhichOneof(m.Descriptor().Oneofs().ByName("type"))
}

// ProviderKind returns the name of the provider's type field, such as aws, or "" if none is set.
func ProviderKind(p *provisionrv1.Provider) string {
	if f := kindField(p); f != nil {
		return f.JSONName()
	}
	return ""
}

// Traits returns what the provider's kind supports, or nil if it has no kind.
func Traits(p *provisionrv1.Provider) *provisionrv1.ProviderTraits {
	if f := kindField(p); f != nil {
		return proto.GetExtension(f.Message().Options(), provisionrv1.E_Traits).(*provisionrv1.ProviderTraits)
	}
	return nil
}

// Cloud reports whether a provider has networks, images and machine types of its own.
func Cloud(p *provisionrv1.Provider) bool {
	n := Traits(p).GetNetworks()
	return n == provisionrv1.ProviderTraits_NETWORKS_CLOUD || n == provisionrv1.ProviderTraits_NETWORKS_CLOUD_OR_MANAGED
}

// OnHost reports whether a provider's machines, networks and images are on the host of one server, its [Owner].
func OnHost(p *provisionrv1.Provider) bool {
	return Traits(p).GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_HOST
}

// Settings yields all fields of the provider's kind in order, with their values.
func Settings(p *provisionrv1.Provider) iter.Seq2[protoreflect.FieldDescriptor, protoreflect.Value] {
	return func(yield func(protoreflect.FieldDescriptor, protoreflect.Value) bool) {
		kind := kindField(p)
		if kind == nil {
			return
		}
		m, fields := p.GetSpec().ProtoReflect().Get(kind).Message(), kind.Message().Fields()
		for i := range fields.Len() {
			if !yield(fields.Get(i), m.Get(fields.Get(i))) {
				return
			}
		}
	}
}

// SettingOf returns the description of a provider's field, or nil.
func SettingOf(f protoreflect.FieldDescriptor) *provisionrv1.ProviderSetting {
	return proto.GetExtension(f.Options(), provisionrv1.E_Setting).(*provisionrv1.ProviderSetting)
}

// setting returns the message of the provider's kind and its field of that name. The field is nil if there is none.
func setting(p *provisionrv1.Provider, name string) (protoreflect.Message, protoreflect.FieldDescriptor) {
	kind := kindField(p)
	if kind == nil {
		return nil, nil
	}
	return p.GetSpec().ProtoReflect().Get(kind).Message(), kind.Message().Fields().ByJSONName(name)
}

func settingText(p *provisionrv1.Provider, name string) string {
	if m, f := setting(p, name); f != nil {
		return m.Get(f).String()
	}
	return ""
}

// Region returns a cloud provider's region, or "".
func Region(p *provisionrv1.Provider) string { return settingText(p, regionField) }

// Owner returns the name of the server on whose host a provider runs, or "".
func Owner(p *provisionrv1.Provider) string { return settingText(p, ownerField) }

// Bound reports whether providers of this kind run on only one server, their [Owner].
func Bound(p *provisionrv1.Provider) bool {
	_, f := setting(p, ownerField)
	return f != nil
}

// SetOwner changes the owner of a provider that is [Bound].
func SetOwner(p *provisionrv1.Provider, member string) {
	m, f := setting(p, ownerField)
	m.Set(f, protoreflect.ValueOfString(member))
}

// usesVendorEndpoint reports whether a provider uses its vendor's own API endpoint. With a custom endpoint, regions and zones may have any names.
func usesVendorEndpoint(p *provisionrv1.Provider) bool {
	m, f := setting(p, Traits(p).GetEndpoint())
	return f == nil || m.Get(f).Message().Interface().(*provisionrv1.Endpoint).GetUrl() == ""
}

// SmallMachineMiB is the memory of the machine that `provider check` asks for. It is the minimum that dnf needs.
const SmallMachineMiB = 1024
