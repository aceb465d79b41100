package spec_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// fullManifest returns the objects of a manifest that uses every field.
func fullManifest(t *testing.T) []*provisionrv1.Object {
	t.Helper()
	data, err := os.ReadFile("testdata/full.yaml")
	if err != nil {
		t.Fatal(err)
	}
	objects, err := spec.Parse("full.yaml", data)
	if err != nil {
		t.Fatal(err)
	}
	return objects
}

func TestExamplesAreGood(t *testing.T) {
	files, err := filepath.Glob("../../../examples/*.yaml")
	if err != nil || len(files) < 9 {
		t.Fatalf("found %d examples (error %v), want at least 9", len(files), err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := spec.Parse(file, data); err != nil {
			t.Error(err)
		}
	}
}

func TestValues(t *testing.T) {
	pool := fullManifest(t)[0].GetPool().GetSpec()
	if pool.Size != 3 || pool.GetMinSize() != 2 || pool.Os.Release != "12" || pool.Hardware.MemoryMib != 2048 {
		t.Errorf("got %v, want size 3, minSize 2, release 12 and 2048 MiB", pool)
	}
	if got := pool.Ntp.MaxOffset.AsDuration().String(); got != "50ms" {
		t.Errorf("maxOffset is %s, want 50ms", got)
	}
	if got := fullManifest(t)[4].GetUser().Spec.Role; got != provisionrv1.Role_ROLE_VIEWER {
		t.Errorf("role is %v, want viewer", got)
	}
	if pool.Services[1].Enabled == nil || *pool.Services[1].Enabled {
		t.Error("enabled is unset or true, want an explicit false")
	}
	if pool.Variables["note"] != "shared by two" {
		t.Errorf(`the aliased variable is %q, want "shared by two"`, pool.Variables["note"])
	}
}

// Parsing the output of Manifest gives the original objects, without their output-only fields.
func TestManifestRoundTrip(t *testing.T) {
	objects := fullManifest(t)
	objects[0].GetPool().Metadata.Uid = "u"
	objects[0].GetPool().Status = &provisionrv1.PoolStatus{Ready: 1}
	text, err := spec.Manifest(objects...)
	if err != nil {
		t.Fatal(err)
	}
	again, err := spec.Parse("again.yaml", text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	if diff := cmp.Diff(fullManifest(t), again, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

func TestManifestKeepsLeadingTab(t *testing.T) {
	objects, err := spec.Parse("web.yaml", []byte(minimalPool+`  files: [{path: /etc/a, content: "\tx\ny\n"}]
  variables: {text: "\t\n", list: ["\tx\ny"]}`))
	if err != nil {
		t.Fatal(err)
	}
	text, err := spec.Manifest(objects...)
	if err != nil {
		t.Fatal(err)
	}
	again, err := spec.Parse("again.yaml", text)
	if diff := cmp.Diff(objects, again, protocmp.Transform()); diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestMarshalShowsOutput(t *testing.T) {
	machine := &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: "m-1", Generation: 7, Created: timestamppb.New(timestamppb.New(timestamppb.Now().AsTime()).AsTime())},
		Status:   &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY},
	}
	machine.Metadata.Created = &timestamppb.Timestamp{Seconds: 1_800_000_000}
	text, err := spec.Marshal(&provisionrv1.Object{Kind: &provisionrv1.Object_Machine{Machine: machine}})
	if err != nil {
		t.Fatal(err)
	}
	want := "metadata:\n  name: m-1\n  generation: 7\n  created: \"2027-01-15T08:00:00Z\"\nstatus:\n  phase: ready\n"
	if diff := cmp.Diff(want, string(text)); diff != "" {
		t.Error(diff)
	}
	js, err := spec.MarshalJSON(machine)
	if err != nil || !json.Valid(js) || !strings.Contains(string(js), `"phase": "ready"`) {
		t.Errorf("MarshalJSON = %s, %v; want valid JSON with the phase ready", js, err)
	}
}

func TestDefaultIsIdempotentAndValid(t *testing.T) {
	minimal := &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{
		Metadata: &provisionrv1.Metadata{Name: "web"},
		Spec: &provisionrv1.PoolSpec{
			Size: 1, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
			Files:    []*provisionrv1.File{{Path: "/etc/a", Content: new("")}, {Path: "/etc/b", Absent: true}},
			Users:    []*provisionrv1.UserAccount{{Name: "ops"}},
			Services: []*provisionrv1.Service{{Name: "nginx"}, {Name: "cron", State: "stopped"}},
			Firewall: &provisionrv1.Firewall{Rules: []*provisionrv1.FirewallRule{{Name: "http", Ports: []string{"80"}, From: []string{"any"}}}},
		},
	}}}
	objects := append(fullManifest(t), minimal)
	for _, o := range objects {
		spec.Default(o)
		once := proto.Clone(o)
		spec.Default(o)
		if diff := cmp.Diff(once, proto.Message(o), protocmp.Transform()); diff != "" {
			t.Errorf("a second Default changes %s: %s", spec.Name(o), diff)
		}
		if err := validate(o); err != nil {
			t.Errorf("defaults make %s invalid: %v", spec.Name(o), err)
		}
	}
	s := minimal.GetPool().Spec
	for want, ok := range map[string]bool{
		"provider and network local":       s.Provider == "local" && s.Network == "local",
		"zone default":                     s.Zone == "default",
		"no file modes":                    s.Files[0].Mode == "" && s.Files[1].Mode == "",
		"only the running service enabled": s.Services[0].GetEnabled() && !s.Services[1].GetEnabled(),
		"ssh from any":                     s.Firewall.SshFrom[0] == "any",
		"a boot deadline of 600s":          s.Safety.BootDeadline.AsDuration().Seconds() == 600,
	} {
		if !ok {
			t.Errorf("defaults = %v, want %s", s, want)
		}
	}
	if s.MinSize != nil || s.Safety.MaxUnavailable != nil {
		t.Error("minSize or maxUnavailable is set, want both unset because they depend on the size")
	}
	spec.Default(nil) // an object of no kind has no defaults
	spec.Default(&provisionrv1.Object{})
}

func TestValidateTellsObjectAndPath(t *testing.T) {
	o := fullManifest(t)[0]
	o.GetPool().Spec.Files[0].Path = "/etc/hosts"
	o.GetPool().Spec.Safety = &provisionrv1.Safety{SilentAfter: durationpb.New(1)}
	err := validate(o)
	want := "Pool/app: spec.safety.silentAfter: is 1ns, but must be at least 5s and at most 24h\n" +
		"Pool/app: spec.files[0].path: /etc/hosts is managed by Provisionr or the system (machine names come from the cluster's DNS; put other names into a Zone)\n" +
		"Pool/app: spec.services[0].restartOn[0]: \"/etc/app/app.conf\" is not a file of this pool (declare it in spec.files)"
	if !errs.Is(err, errs.Invalid) || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	for _, bad := range []*provisionrv1.Object{nil, {}, {Kind: &provisionrv1.Object_Pool{}}, {Kind: &provisionrv1.Object_Machine{Machine: &provisionrv1.Machine{}}}} {
		if err := validate(bad); !errs.Is(err, errs.Invalid) {
			t.Errorf("Validate(%v) = %v, want an Invalid error", bad, err)
		}
	}
}

func TestKnownReferences(t *testing.T) {
	objects := fullManifest(t)
	everything := spec.Options{Known: func(string, string) bool { return true }}
	nothing := spec.Options{Known: func(string, string) bool { return false }}
	if err := spec.ValidateAll(objects, everything); err != nil {
		t.Error(err)
	}
	err := spec.ValidateAll(objects, nothing)
	var problems spec.Problems
	if !errors.As(err, &problems) || len(problems) != 1 || !strings.Contains(problems[0].Message, `no Pool "bastion"`) {
		t.Errorf("got %v, want one problem about the missing pool bastion", err)
	}
}

func TestDiff(t *testing.T) {
	before, after := fullManifest(t)[0], fullManifest(t)[0]
	if changes := spec.Diff(before, after); len(changes) != 0 {
		t.Errorf("diff of equal objects = %v, want none", changes)
	}
	s := after.GetPool().Spec
	s.Size = 5
	s.Packages = append(s.Packages[1:], &provisionrv1.Package{Name: "htop"})
	s.Files[0].Mode = "0600"
	s.Aliases = append(s.Aliases, "www")
	after.GetPool().Metadata.Uid = "not a change that users make"
	var got []string
	for _, c := range spec.Diff(before, after) {
		got = append(got, c.Path+": "+c.Before+" -> "+c.After)
	}
	want := []string{
		"spec.size: 3 -> 5",
		"spec.packages[curl].name: curl -> ",
		"spec.packages[htop].name:  -> htop",
		"spec.files[/etc/app/app.conf].mode: 0640 -> 0600",
		"spec.aliases: application -> application, www",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if changes := spec.Diff(nil, before); len(changes) < 20 || changes[0].Before != "" {
		t.Errorf("creation gave %d changes, want at least 20, starting from empty values", len(changes))
	}
}

func TestReferencesAcrossFiles(t *testing.T) {
	data, err := os.ReadFile("testdata/full.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, err = spec.ParseAll([]spec.Source{{Name: "a.yaml", Data: data}, {Name: "b.yaml", Data: data}}, spec.Options{})
	if err == nil || !strings.Contains(err.Error(), "Pool app is given twice, first at a.yaml:") || !strings.HasPrefix(err.Error(), "b.yaml:") {
		t.Errorf("got %v, want b.yaml reported as a duplicate of a.yaml", err)
	}
}

func FuzzParse(f *testing.F) {
	files, err := filepath.Glob("testdata/*/*.yaml")
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range append(files, "testdata/full.yaml") {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		if len(data) < 20_000 {
			f.Add(data)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		objects, err := spec.Parse("fuzz.yaml", data)
		if err != nil {
			if objects != nil || !errs.Is(err, errs.Invalid) || err.Error() == "" {
				t.Errorf("objects %v with error %v", objects, err)
			}
			return
		}
		text, err := spec.Manifest(objects...)
		if err != nil {
			t.Fatal(err)
		}
		again, err := spec.Parse("again.yaml", text)
		if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		if diff := cmp.Diff(objects, again, protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
	})
}

// An omitted size is distinct from size 0, both when a manifest is parsed and when it is written.
//
// Safeguard: A manifest without a size does not scale its pool to 0.
func TestSizeNotGiven(t *testing.T) {
	for size, keep := range map[string]bool{"": true, "\n  size: 0": false, "\n  size: 2": false} {
		objects, err := spec.Parse("web.yaml", []byte("apiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: web}\nspec:\n  os: {distribution: debian, release: \"12\"}"+size))
		if err != nil {
			t.Fatal(err)
		}
		text, err := spec.Manifest(objects...)
		writtenAsGiven := strings.Contains(string(text), size) && strings.Contains(string(text), "size") != keep
		if got := objects[0].GetPool().Spec.KeepSize; got != keep || err != nil || !writtenAsGiven {
			t.Errorf("%q: keepSize %t, written as %s, error %v; want keepSize %t and the size as given", size, got, text, err, keep)
		}
	}
}

// The workarounds that the hints about empty lists suggest must be valid. So must a directory in restartOn.
func TestAdviceIsAccepted(t *testing.T) {
	_, err := spec.Parse("web.yaml", []byte(`apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  firewall:
    sshFrom: [192.0.2.1]
    egress: [{name: none, ports: ["9"], to: [192.0.2.1]}]
  files: [{path: /etc/app/a.conf, content: a}]
  services: [{name: app, restartOn: [/etc/app]}]
`))
	if err != nil {
		t.Error(err)
	}
}

func validate(o *provisionrv1.Object) error {
	return spec.ValidateAll([]*provisionrv1.Object{o}, spec.Options{})
}
