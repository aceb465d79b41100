package spec

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func specWithAllAssumptions() *provisionrv1.PoolSpec {
	return &provisionrv1.PoolSpec{
		Repositories: []*provisionrv1.Repository{{Name: "own"}},
		Downloads:    []*provisionrv1.Download{{Path: "/opt/a"}}, Sysctl: map[string]string{"a": "b"},
		Modules: []*provisionrv1.KernelModule{{}}, Timezone: "UTC", Locale: "C",
		Swap: &provisionrv1.Swap{}, Filesystems: []*provisionrv1.Filesystem{{Path: "/data"}},
		Networking: &provisionrv1.Networking{Addresses: []string{"192.0.2.7/24"}, Routes: []*provisionrv1.Route{{To: "10.9.0.0/16"}}},
		Vpn:        &provisionrv1.PoolVpn{}, OsPolicy: &provisionrv1.OsPolicy{Selinux: "disabled"},
		Firewall:             &provisionrv1.Firewall{Egress: []*provisionrv1.EgressRule{{}}},
		Verify:               &provisionrv1.VerifyPolicy{Profiles: []string{"hadoop"}, HadoopConfig: "/etc/hadoop"},
		TransparentHugePages: "never", Services: []*provisionrv1.Service{{Initialize: &provisionrv1.ServiceInitializer{}}},
	}
}

// A proof is a check that must pass on a machine before it is ready. An optional proof is required only if the spec sets a field that
// it checks, so empty sections and the rules of a disabled firewall require none.
func TestRequiredProofs(t *testing.T) {
	if got := RequiredProofs(&provisionrv1.PoolSpec{
		Networking: &provisionrv1.Networking{}, OsPolicy: &provisionrv1.OsPolicy{Reboot: "coordinated"},
		Firewall: &provisionrv1.Firewall{Disabled: true, Egress: []*provisionrv1.EgressRule{{}}},
	}); got != nil {
		t.Errorf("required proofs = %s, want none", got)
	}
	want := []string{
		"repositories", "firewall.egress", "startup", "hadoop.fqdn", "hadoop.java", "downloads", "sysctl", "hugepages", "modules", "timezone", "locale",
		"swap", "filesystems", "network", "vpn", "ospolicy",
	}
	if diff := cmp.Diff(want, RequiredProofs(specWithAllAssumptions())); diff != "" {
		t.Error(diff)
	}
}

// Removals must say what happens on the machines to each setting that a new spec drops.
func TestRemovals(t *testing.T) {
	changed := specWithAllAssumptions()
	changed.Timezone, changed.Networking.Routes[0].Via = "Asia/Tokyo", "10.0.0.1"
	if got := Removals(specWithAllAssumptions(), changed); got != nil {
		t.Errorf("removals = %q, want none for settings that only change", got)
	}
	want := []string{
		"repository own is removed; its packages get no more updates",
		"download /opt/a is removed; the original, if any, is restored",
		"transparent huge pages return to the image's setting at the next boot",
		"time zone UTC is removed; the original setting is restored",
		"locale C is removed; the original setting is restored",
		"the swap file is removed",
		"file system /data is unmounted; its data is kept",
		"address 192.0.2.7/24 is removed",
		"the route to 10.9.0.0/16 is removed",
	}
	if diff := cmp.Diff(want, Removals(specWithAllAssumptions(), nil)); diff != "" {
		t.Error(diff)
	}
}

// proofsBelow checks the options of a field and of the fields within it, and returns their proofs.
func proofsBelow(t *testing.T, f protoreflect.FieldDescriptor) (proofs []string) {
	o, parent := OptionsOf(f), f.ContainingMessage()
	if o.GetProof() != "" {
		proofs = append(proofs, o.Proof)
	}
	if o.GetUnless() != "" && parent.Fields().ByTextName(o.Unless) == nil {
		t.Errorf("%s depends on %s, which does not exist", f.FullName(), o.Unless)
	}
	for i := 0; f.Message() != nil && i < f.Message().Fields().Len(); i++ {
		proofs = append(proofs, proofsBelow(t, f.Message().Fields().Get(i))...)
	}
	return proofs
}

func TestFieldsNameProofsThatExist(t *testing.T) {
	fields := new(provisionrv1.PoolSpec).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		for _, proof := range proofsBelow(t, f) {
			if !slices.Contains(Assumptions(), proof) {
				t.Errorf("%s needs the proof %s, which agent.v1.Proof.Name lacks", f.FullName(), proof)
			}
		}
	}
}
