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
		aws           = declare("Provider", "aws: {region: eu-west-1}")
		local         = declare("Provider", "local: {}")
		egress        = pool("placement: {identity: web}, firewall: {egress: [{name: out, protocol: any, to: [192.0.2.1]}]}")
		pinned        = pool("packages: [{name: nginx}], files: [{path: /etc/apt/preferences, content: x}]")
		database      = pool("locale: de_DE.UTF-8, packages: [{name: postgresql}]")
		byRole        = declare("Workflow", "steps: [{name: s, machines: {role: db, steps: [{run: [id]}]}}]")
		templatedBody = declare("Workflow", `parameters: [{name: ids}], steps: [{name: s, call: {url: "http://a", body: "[{{ .Params.ids }}]"}}]`)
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
		level    uint32             // The cluster's feature level: 5 is release 0.2.0, 6 is 0.3.0 and 7 is 0.4.0.
		manifest string             // The objects that the cluster stores.
		edit     func(*storedState) // Optionally adds state that a manifest cannot express.
		want     string             // The codes of the expected differences, separated by spaces.
	}{
		{4, local + pool(""), nil, ""},
		{4, pool(`users: [{name: ann, sudo: ["/bin/ls *"]}]`), nil, "sudo-wildcard"},
		{5, pool(""), invalid, "refused"},
		{5, aws + egress, nil, "start-permission permissions subnets metadata"},
		{6, aws + egress, nil, "start-permission"},
		{8, aws, nil, ""},
		{7, declare("Provider", "gce: {project: shop, region: us-east1}"), nil, "start-permission project-ssh-keys"},
		{8, declare("Provider", "gce: {project: shop, region: us-east1}"), nil, ""},
		{5, local + pinned, nil, "baked"},
		{6, local + pinned, nil, "baked-again"},
		{7, local + pinned, nil, ""},
		{7, local + pool(""), oldPool, "stopped-replaced"},
		{7, local + pool("safety: {repairDisabled: true}"), oldPool, ""},
		{8, local + pool("safety: {whenStopped: replace}"), oldPool, ""},
		{7, pool("endpoints: [{service: http, port: 80}]"), nil, "endpoints-proven"},
		{8, pool("endpoints: [{service: http, port: 80}]"), nil, ""},
		{7, pool("backups: {paths: [/srv/a]}, commands: [{name: c, run: id, test: id}]"), nil, "drill-offline"},
		{7, pool("backups: {paths: [/srv/a]}, commands: [{name: c, run: id, test: id, oncePer: pool}]"), nil, ""},
		{7, pool("backups: {paths: [/srv/a]}, services: [{name: db}], commands: [{name: c, run: id, test: id, after: [db]}]"), nil, ""},
		{7, pool("backups: {paths: [/srv/a], repository: /mnt/a, secret: s}, commands: [{name: c, run: id, test: id}]"), nil, ""},
		{7, pool("backups: {paths: [/srv/a]}, ttl: 2h"), nil, "ttl-last-backup"},
		{7, pool("ttl: 2h, commands: [{name: c, run: id, test: id}]"), nil, ""},
		{8, pool("backups: {paths: [/srv/a]}, ttl: 2h, commands: [{name: c, run: id, test: id}]"), nil, ""},
		{6, database, nil, ""},
		{6, declare("Provider", "qemu: {owner: s1}") + pool("hardware: {disks: [{sizeGib: 1}, {sizeGib: 1, keep: true}]}"), nil, "disk-order"},
		{6, database, oldAgent, "locale"},
		{6, byRole + pool(""), nil, "no-pool"},
		{6, byRole + pool("roles: [db]"), nil, ""},
		{5, templatedBody, nil, ""},
		{5, addsFields, nil, "adds-fields"},
		{6, templatedBody, nil, "meaning-unknown"},
		{6, templatedBody, neverUpgraded, ""},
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
