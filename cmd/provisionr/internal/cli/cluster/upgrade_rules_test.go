package cluster

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestUpgradeDifferences checks which changes of behaviour `cluster upgrade-check` reports for the objects of an older cluster.
func TestUpgradeDifferences(t *testing.T) {
	declare := func(kind, fields string) string {
		return "---\n{apiVersion: provisionr/v1, kind: " + kind + ", metadata: {name: a}, spec: {" + fields + "}}\n"
	}
	pool := func(fields string) string {
		return declare("Pool", `size: 1, provider: a, os: {distribution: debian, release: "12"}, `+fields)
	}
	var (
		aws            = declare("Provider", "aws: {region: eu-west-1}")
		local          = declare("Provider", "local: {}")
		egress         = pool("placement: {identity: web}, firewall: {egress: [{name: out, protocol: any, to: [192.0.2.1]}]}")
		aptPreferences = pool("packages: [{name: nginx}], files: [{path: /etc/apt/preferences, content: x}]")
		database       = pool("locale: de_DE.UTF-8, packages: [{name: postgresql}]")
		byRole         = declare("Workflow", "steps: [{name: s, machines: {role: db, steps: [{run: [id]}]}}]")
		templatedBody  = declare("Workflow", `parameters: [{name: ids}], steps: [{name: s, call: {url: "http://a", body: "[{{ .Params.ids }}]"}}]`)
	)
	oldAgent := func(s *storedState) {
		s.machines = []*provisionrv1.Machine{{
			Spec:   &provisionrv1.MachineSpec{Pool: "a"},
			Status: &provisionrv1.MachineStatus{Agent: &provisionrv1.AgentStatus{Version: "1c7d63c"}},
		}}
	}
	neverUpgraded := func(s *storedState) { s.events = []*provisionrv1.Event{{Reason: "ClusterInitialised"}} }
	oldPool := func(s *storedState) { s.objects[1].GetPool().StartsByDefault = false }
	invalid := func(s *storedState) { s.objects[0].GetPool().Spec.Mode = "other" }
	for _, c := range []struct {
		level    uint32             // The cluster's feature level: 5 is release 0.2.0, 6 is 0.3.0, 7 is 0.4.0 and 8 is newer.
		manifest string             // The objects that the cluster stores.
		edit     func(*storedState) // Optionally adds state that a manifest cannot express.
		want     string             // The codes of the expected differences, separated by spaces.
	}{
		// A plain pool is unaffected, even in the oldest cluster.
		{level: 4, manifest: local + pool(""), want: ""},
		// From 0.2.0, * in a sudo command is a wildcard.
		{level: 4, manifest: pool(`users: [{name: ann, sudo: ["/bin/ls *"]}]`), want: "sudo-wildcard"},
		// A stored object fails this version's validation.
		{level: 5, manifest: pool(""), edit: invalid, want: "refused"},
		// Cloud providers need more permissions and settings. The newer the cluster, the fewer of these changes lie ahead of it.
		{level: 5, manifest: aws + egress, want: "start-permission permissions subnets metadata"},
		{level: 6, manifest: aws + egress, want: "start-permission"},
		{level: 8, manifest: aws, want: ""},
		{level: 7, manifest: declare("Provider", "gce: {project: shop, region: us-east1}"), want: "start-permission project-ssh-keys"},
		{level: 8, manifest: declare("Provider", "gce: {project: shop, region: us-east1}"), want: ""},
		// 0.3.0 bakes packages into images, and 0.4.0 rebuilds the images with the package manager's settings.
		{level: 5, manifest: local + aptPreferences, want: "baked"},
		{level: 6, manifest: local + aptPreferences, want: "baked-again"},
		{level: 7, manifest: local + aptPreferences, want: ""},
		// An old pool still replaces stopped machines by default. That is irrelevant if it disables repairs or chooses explicitly.
		{level: 7, manifest: local + pool(""), edit: oldPool, want: "stopped-replaced"},
		{level: 7, manifest: local + pool("safety: {repairDisabled: true}"), edit: oldPool, want: ""},
		{level: 8, manifest: local + pool("safety: {whenStopped: replace}"), edit: oldPool, want: ""},
		// From level 8, the ports of endpoints are verified.
		{level: 7, manifest: pool("endpoints: [{service: http, port: 80}]"), want: "endpoints-proven"},
		{level: 8, manifest: pool("endpoints: [{service: http, port: 80}]"), want: ""},
		// From level 8, a drill (test restore) runs commands offline. It skips commands with oncePer or after, and stays online for a
		// mounted repository.
		{level: 7, manifest: pool("backups: {paths: [/srv/a]}, commands: [{name: c, run: id, test: id}]"), want: "drill-offline"},
		{level: 7, manifest: pool("backups: {paths: [/srv/a]}, commands: [{name: c, run: id, test: id, oncePer: pool}]"), want: ""},
		{level: 7, manifest: pool("backups: {paths: [/srv/a]}, services: [{name: db}], commands: [{name: c, run: id, test: id, after: [db]}]"),
			want: ""},
		{level: 7, manifest: pool("backups: {paths: [/srv/a], repository: /mnt/a, secret: s}, commands: [{name: c, run: id, test: id}]"), want: ""},
		// From level 8, a pool that has both backups and a ttl gets a last backup when it expires.
		{level: 7, manifest: pool("backups: {paths: [/srv/a]}, ttl: 2h"), want: "ttl-last-backup"},
		{level: 7, manifest: pool("ttl: 2h, commands: [{name: c, run: id, test: id}]"), want: ""},
		{level: 8, manifest: pool("backups: {paths: [/srv/a]}, ttl: 2h, commands: [{name: c, run: id, test: id}]"), want: ""},
		// The locale matters only while the pool has agents from before 0.3.0.
		{level: 6, manifest: database, want: ""},
		{level: 6, manifest: database, edit: oldAgent, want: "locale"},
		// On QEMU, 0.3.0 could mix up a kept disk with an earlier disk that is not kept.
		{level: 6, manifest: declare("Provider", "qemu: {owner: s1}") + pool("hardware: {disks: [{sizeGib: 1}, {sizeGib: 1, keep: true}]}"),
			want: "disk-order"},
		// From 0.4.0, a workflow step fails if no pool has its role.
		{level: 6, manifest: byRole + pool(""), want: "no-pool"},
		{level: 6, manifest: byRole + pool("roles: [db]"), want: ""},
		// A workflow from 0.2.0 keeps working, unless a parameter injects JSON fields.
		{level: 5, manifest: templatedBody, want: ""},
		{level: 5, manifest: addsFields, want: "adds-fields"},
		// 0.2.0 and 0.3.0 interpret this body differently. A cluster that was never upgraded can only have meant 0.3.0.
		{level: 6, manifest: templatedBody, want: "meaning-unknown"},
		{level: 6, manifest: templatedBody, edit: neverUpgraded, want: ""},
	} {
		objects, err := spec.Parse("test", []byte(c.manifest))
		if err != nil {
			t.Error(err)
			continue
		}
		s := &storedState{level: c.level, objects: objects}
		for _, o := range objects {
			if p := o.GetPool(); p != nil {
				p.StartsByDefault = true // Otherwise every row would report "stopped-replaced".
			}
		}
		if c.edit != nil {
			c.edit(s)
		}
		var codes []string
		for _, d := range s.differences() {
			codes = append(codes, d.Code)
		}
		if got := strings.Join(codes, " "); got != c.want {
			t.Errorf("at level %d, got %q, want %q:\n%s", c.level, got, c.want, c.manifest)
		}
	}
}

// addsFields is a workflow whose default parameter value injects an extra field into a JSON request body.
const addsFields = `{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: w}, spec: {
  parameters: [{name: v, default: '"b":2'}],
  steps: [{name: send, call: {url: "https://example.com", method: POST, body: '{"a":1, {{ .Params.v }}}'}}]}}
`
