package spec

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An openList is a list that allows everything, or has a default, when it is absent. Whoever writes it as [] means something else.
type openList struct {
	path, hint string
	items      int
}

const (
	sshFromPath   = "spec.firewall.sshFrom"
	providersPath = "spec.providers"
)

func openLists(s *provisionrv1.PoolSpec) []openList {
	firewall, windows := s.GetFirewall(), s.GetRollout().GetWindows()
	lists := []openList{
		{sshFromPath, "omit it to allow any source; to allow none, list an unused address such as [192.0.2.1]", len(firewall.GetSshFrom())},
		{"spec.firewall.egress", `leave it out to allow everything; to allow nothing, add the rule {name: none, ports: ["9"], to: [192.0.2.1]}`, len(firewall.GetEgress())},
		{"spec.rollout.windows", "omit it to allow any time; to stop all interruptions, run `provisionr rollout pause POOL`", len(windows)},
	}
	if s.GetProvider() == "" {
		lists = append(lists, openList{providersPath, "name at least one provider, or omit it for the provider local", len(s.GetProviders())})
	}
	for i, w := range windows {
		lists = append(lists, openList{at("spec.rollout.windows", i) + ".days", "leave it out for every day", len(w.GetDays())})
	}
	return lists
}

// given reports whether the source text has a field.
func (d *document) given(path string) bool {
	_, ok := d.places[path]
	return ok
}

func (d *document) refuseEmpty(lists []openList) {
	for _, l := range lists {
		if l.items == 0 && d.given(l.path) {
			d.complain(l.path, l.hint, "is an empty list")
		}
	}
}

// CompleteFromJSON treats absent and empty fields as [Parse] does, in an object that protojson has decoded. written is its pool as
// encoding/json decodes it. stored returns the existing pools by name.
//
// What the API has returned can be sent back, although it has [] for every unset list. It is recognized by keepSize: false, which
// people have no reason to write. There, an empty list is refused only if it lifts a restriction of the stored pool.
func CompleteFromJSON(o *provisionrv1.Object, written any, stored func() (map[string]*provisionrv1.Pool, error)) error {
	s := o.GetPool().GetSpec()
	if s == nil {
		return nil
	}
	d := newDocument("", newAllowance(nil, Options{}))
	d.object = o
	d.noteGiven(written, o.GetPool().ProtoReflect().Descriptor(), "")
	lists := openLists(s)
	if d.given("spec.keepSize") && !s.KeepSize {
		pools, err := stored()
		if err != nil {
			return err
		}
		restricted := map[string]bool{sshFromPath: true, providersPath: true} // They have defaults, so the API never returns them empty.
		for _, l := range openLists(pools[Name(o)].GetSpec()) {
			restricted[l.path] = restricted[l.path] || l.items > 0
		}
		lists = slices.DeleteFunc(lists, func(l openList) bool { return !restricted[l.path] })
	}
	s.KeepSize = s.KeepSize || !d.given("spec.size")
	d.refuseEmpty(lists)
	return d.problems.err()
}

// noteGiven records the fields of a JSON value under the names that manifests use. As in protojson, null is absent.
func (d *document) noteGiven(value any, m protoreflect.MessageDescriptor, path string) {
	switch value := value.(type) {
	case []any:
		for i, item := range value {
			d.noteGiven(item, m, at(path, i))
		}
	case map[string]any:
		for name, v := range value {
			f := cmp.Or(m.Fields().ByJSONName(name), m.Fields().ByTextName(name))
			if f == nil || v == nil {
				continue
			}
			p := join(path, f.JSONName())
			d.places[p] = place{}
			if f.Message() != nil && !f.IsMap() {
				d.noteGiven(v, f.Message(), p)
			}
		}
	}
}
