package cluster

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// Safeguard: A support bundle redacts passwords in specs, proofs, events and evidence, and keeps paths and diagnostic messages.
func TestRedact(t *testing.T) {
	// Every password in this test starts with "hunter".
	objects, err := spec.Parse("pool.yaml", []byte(`
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db, annotations: {note: hunter1}}
spec:
  os: {distribution: debian, release: "12"}
  variables: {password: hunter2}
  files: [{path: /etc/db.conf, content: "user = app\npassword = hunter3\n"}]
  checks: [{name: up, command: [mysql, -phunter4]}]
`))
	if err != nil {
		t.Fatal(err)
	}
	all := []proto.Message{
		&provisionrv1.Proof{Expected: "mysql -phunter4 succeeds", Found: "bad line: password = hunter3"},
		&provisionrv1.Event{Reason: "DriftRepaired", Subject: "file//etc/x", Message: "-hunter5 had drifted"},
		&provisionrv1.Event{Reason: "ResourceFailed", Message: `cannot get "https://ann:hunter6@repo.test/hunter7?key=hunter8": timeout`},
		&provisionrv1.Failure{Subject: "service/db.service", Cause: "unknown directive", Evidence: []string{"unknown directive", "hunter11"}},
		&provisionrv1.BootEvidence{Console: "hunter9"},
		&provisionrv1.CollectedFile{Data: []byte("hunter10")},
		objects[0],
	}
	redact(all)
	got := fmt.Sprint(all)
	if strings.Contains(got, "hunter") {
		t.Errorf("a password is left in %s", got)
	}
	mustRemain := []string{
		"/etc/db.conf", "debian", "mysql REDACTED succeeds", "file//etc/x", "repo.test", "timeout", "service/db.service", "unknown directive",
	}
	for _, want := range mustRemain {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from %s", want, got)
		}
	}
}
