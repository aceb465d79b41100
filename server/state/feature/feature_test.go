package feature

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Safeguard: A spec that uses a newer feature requires that feature's level of servers and agents.
func TestLevels(t *testing.T) {
	for _, c := range []struct {
		kind, spec                      string
		wantServerLevel, wantAgentLevel uint32
	}{
		// A feature level is a number that grows with releases: 5 is that of 0.2.0, and 6 that of 0.3.0. Each row ends with the level
		// that servers need and the level that agents need, where 0 means that any version will do.
		//
		// Release 0.2.0 accepts these specs, because it does not render literal content or commands as templates.
		{"pool", `files {owner: "www" template: "{{ upper .Machine.Name }}"} firewall {rules {protocol: "udp"} rules {}}`, 0, 0},
		{"pool", `files {content: "{{ add 1 2 }}"} services {content: "{{ add 1 2 }}"}`, 0, 0},
		{"pool", `checks {command: "{{ add 1 2 }}"} rollout {windows {to: "00:00"}}`, 5, 0},
		// Newer fields. Only servers read the safety settings, so agents need no level for them.
		{"pool", `files {line: "x"}`, 6, 6},
		{"pool", `safety {protect: true}`, 8, 0},
		{"pool", `timers {}`, 6, 6},
		// Newer values of old fields, after one old value: a distribution, numeric owners, protocols, and template functions and data.
		{"pool", `os {distribution: "fedora" release: "42"}`, 0, 0},
		{"pool", `os {distribution: "rocky" release: "9"}`, 6, 6},
		{"pool", `files {owner: "999"}`, 6, 6},
		{"pool", `downloads {group: "0"}`, 6, 6},
		{"pool", `firewall {rules {protocol: "vrrp"}}`, 6, 6},
		{"pool", `firewall {egress {protocol: "6"}}`, 6, 6},
		{"pool", `files {template: "{{ add 1 2 }}"}`, 6, 6},
		{"pool", `files {template: "{{ .Machine.CPUs }}"}`, 6, 6},
		// A window that ends at 24:00 is newer too, but only servers read windows.
		{"pool", `rollout {windows {to: "24:00"}}`, 6, 0},
		{"pool", `scaling {schedule {during {to: "24:00"}}}`, 6, 0},
		// Workflows need no level of agents. They need level 6 for newer template functions, or for actions that are left unrendered.
		{"workflow", `steps {tell: "{{ output \"a\" }}" machines {steps {script: "docker ps --format '{{json .}}'"}}}`, 5, 0},
		{"workflow", `parameters {name: "a"} steps {apply: "{{ .Params.a }} {{ .Machine.Name }}"}`, 5, 0},
		{"workflow", `steps {apply: "{{ .Vars.port }}"}`, 6, 0},
		{"workflow", `steps {apply: "{{ $labels.instance }}"}`, 6, 0},
		{"workflow", `steps {scale {size: "{{ add 1 2 }}"}}`, 6, 0},
		{"workflow", `steps {machines {undo {wait {check {command: "{{ trim .Run }}"}}}}}`, 6, 0},
	} {
		o := &provisionrv1.Object{}
		if err := prototext.Unmarshal([]byte(c.kind+" {spec {"+c.spec+"}}"), o); err != nil {
			t.Fatal(err)
		}
		apply := &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: []*provisionrv1.Object{o}}}
		servers, agents := ServerLevel(&raftlogv1.Command{Kind: apply}), AgentLevel(o.GetPool().GetSpec())
		if servers != c.wantServerLevel || agents != c.wantAgentLevel {
			t.Errorf("%s: got levels %d for servers and %d for agents, want %d and %d", c.spec, servers, agents, c.wantServerLevel, c.wantAgentLevel)
		}
	}
}
