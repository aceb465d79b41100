package spec_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

func poolDocument(name, fields string) string {
	return "---\n{apiVersion: provisionr/v1, kind: Pool, metadata: {name: " + name + "}, spec: {" + fields + "}}\n"
}

const onDebian = `os: {distribution: debian, release: "12"}, `

// A pool that extends another must equal the pool "want", which spells out the merged spec. Size and aliases are not inherited.
func TestExtends(t *testing.T) {
	objects, err := spec.Parse("pools.yaml", []byte(
		poolDocument("base", onDebian+`size: 2, aliases: [www], variables: {a: x, b: x}, ssh: {passwordLogin: true},
			files: [{path: /a, content: x}, {path: /b, content: x}], rollout: {last: [old, args]}`)+
			poolDocument("child", `extends: base, variables: {b: z}, ssh: {passwordLogin: false}, files: [{path: /b, link: a}], rollout: {last: [new]}`)+
			poolDocument("want", onDebian+`variables: {a: x, b: z}, ssh: {}, files: [{path: /b, link: a}, {path: /a, content: x}], rollout: {last: [new]}`)))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(objects[2].GetPool().Spec, objects[1].GetPool().Spec, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

func TestMistakesInClusteredServices(t *testing.T) {
	const initialized = `services: [{name: db, initialize: {command: [format], creates: /data/db}}], `
	download := `downloads: [{path: /data, extract: true, urls: ["http://example.com/a"], sha512: ` + strings.Repeat("a", 128)
	for fields, want := range map[string]string{
		`extends: db`:                                             "db extends db",
		`size: 1, safety: {keepAtLeast: 2}`:                       "safety.keepAtLeast is 2",
		`users: [{name: db, limits: {files: "1"}}]`:               "there is no limit",
		`users: [{name: db, limits: {nofile: 64k}}]`:              "is not a limit",
		`filesystems: [{path: /a, disk: 1}, {path: /a, disk: 2}]`: "is given twice",
		`transparentHugePages: never`:                             "with their host",
		`verify: {hadoopConfig: /etc/hadoop}`:                     "requires the hadoop profile",
		`files: [{path: /a, template: "{{members .Pool.Name}}"}]`: "one name in quotes",
		initialized + `files: [{path: /data/db/id, content: x}]`:  "is never empty",
		initialized + download + `}]`:                             "would be deleted",
		download + `, sha256: ` + strings.Repeat("a", 64) + `}]`:  "cannot be combined",
	} {
		if _, err := spec.Parse("db.yaml", []byte(poolDocument("db", onDebian+fields))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", fields, err, want)
		}
	}
}
