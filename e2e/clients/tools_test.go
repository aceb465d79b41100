//go:build machine

package clients

import (
	"archive/zip"
	"bufio"
	"context"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

const staticWebPoolManifest = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: metal}
spec: {static: {}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: rack}
spec: {provider: metal, cidr: SUBNET.0/24, gateway: SUBNET.1}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web, labels: {env: prod}}
spec:
  size: 1
  provider: metal
  network: rack
  os: {distribution: debian, release: "12"}
  users: [{name: ops, admin: true}]
  files: [{path: /etc/app.conf, content: "password = hunter2\n"}]
`

// TestTools boots a machine with the output of `machine userdata`, then uses it with cloud-init, OpenSSH, Ansible and the CLI.
// Safeguard: Support bundles are redacted, and so are the tokens in the printed user-data of a machine that has joined.
func TestTools(t *testing.T) {
	t.Parallel()
	machine := harness.PrepareUnmanagedMachine(t, "t-tools", "m-toolsaaaaaaaaaaa")
	d := harness.StartCluster(t, "--no-local", "--network-host", "rack="+machine.Subnet.Gateway())
	d.CLI("apply", "-f", d.WriteManifest(machine.Subnet.Fill(staticWebPoolManifest)), "--yes", "--no-wait")
	d.CLI("wait", "machine/web-1", "--for", "status.launch.attempt=1", "--timeout", "5m")
	machine.Boot(t, d.CLI("machine", "userdata", "web-1", "--address", machine.Address))
	d.CLI("wait", "machine/web-1", "--for", "status.failure.subject=audit", "--timeout", "5m")
	d.CLI("machine", "enforce", "web-1", "--yes")
	d.CLI("wait", "pool/web", "--timeout", "8m")

	t.Run("cloud-init", func(t *testing.T) {
		d.RunScript(t, `
			provisionr machine userdata web-1 >user-data
			grep -c REDACTED user-data # prints "2"
			provisionr cp user-data web-1:/root
			provisionr exec web-1 `+doctest.Line(t, "how-to/tools/ssh-and-ansible.md: cloud-init schema", "user-data", "/root/user-data")+` # prints "Valid"`)
	})
	t.Run("cp", func(t *testing.T) {
		d.RunScript(t, `
			seq 400000 >big && chmod 700 big && touch empty
			provisionr cp big 'pool/web:/root/a b' && provisionr cp 'web-1:/root/a b' . && cmp big 'a b' && test -x 'a b'
			provisionr cp empty web-1:/nowhere/x # exits with 1 and prints "does not exist"
			provisionr cp web-1:/etc big # exits with 1 and prints "not a regular file"
			provisionr exec web-1 -- sh -c 'ls -d /var/tmp/provisionr-cli-*' # exits with 2`)
	})
	t.Run("OpenSSH", func(t *testing.T) {
		d.RunScript(t, `
			{ provisionr ssh setup; echo BatchMode yes; } >config && ln -s "$(dirname "$PROVISIONR_CONFIG")"/ssh/* files
			scp -F config config web-1.provisionr.internal:
			rm files/hosts files/*-cert.pub && sed -i 's/-lt [0-9]*/-lt 0/' files/refresh
			`+doctest.Line(t, "how-to/tools/ssh-and-ansible.md: ssh web-1.provisionr.internal", "ssh ",
			"ssh -F config ")+` 'id; ls config' # renews what is outdated, and prints "(ops)"
			: >files/refresh; : >files/known_hosts
			ssh -F config web-1.provisionr.internal true # exits with 255 and prints "Host key verification failed"`)
	})
	t.Run("Ansible", func(t *testing.T) {
		const env = "LC_ALL=C.UTF-8 ANSIBLE_HOME=$PWD ANSIBLE_SSH_ARGS=-C ANSIBLE_PIPELINING=1 ANSIBLE_TIMEOUT=120 "
		d.RunScript(t, env+doctest.Line(t, "how-to/tools/ssh-and-ansible.md: ansible", "examples/",
			"$REPO/examples/")+` --limit label_env_prod # prints "pong"
			`+env+doctest.Line(t, "how-to/tools/ssh-and-ansible.md: ansible-playbook", "examples/", "$REPO/examples/")+`
			provisionr exec web-1 cat /etc/motd # prints "Machine 1 of pool web"`)
	})
	t.Run("contexts", func(t *testing.T) {
		d.RunScript(t, `
			provisionr token create second >secret
			provisionr context add second --server $API --ca $DATA/admin/ca.pem --token-file secret
			provisionr --context second get pools -o name # prints "pool/web"
			provisionr context add second --token-file secret # exits with 1 and prints "in use"`)
	})
	t.Run("manual", func(t *testing.T) {
		d.FollowPage(t, "how-to/tools/command-line.md", strings.NewReplacer())
		d.FollowPage(t, "how-to/tools/ssh-and-ansible.md",
			strings.NewReplacer("s1.example.com:7443", d.APIAddress(1), "ca.pem", d.DataDir()+"/admin/ca.pem"))
	})
	t.Run("support", func(t *testing.T) { checkRedactedBundle(t, d) })
	t.Run("watch and wait", func(t *testing.T) { watchDeletion(t, d) })
}

func checkRedactedBundle(t *testing.T, d *harness.Cluster) {
	path := filepath.Join(t.TempDir(), "support.zip")
	d.CLI("support", path)
	bundle, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer bundle.Close()
	var all string
	for _, f := range bundle.File {
		text, err := fs.ReadFile(bundle, f.Name)
		if err != nil {
			t.Fatal(err)
		}
		all += string(text)
	}
	leaksFileContent := strings.Contains(all, "hunter2")
	isComplete := !strings.Contains(all, ".yaml is missing") && strings.Contains(all, "/etc/app.conf") && strings.Contains(all, "MachineReady")
	if leaksFileContent || !isComplete {
		t.Errorf("want a bundle with all objects and events, but without the file's content; got\n%s", all)
	}
}

// watchDeletion checks `get --follow`, `wait` and `why` while web-1 is deleted and its slot gets a new machine.
func watchDeletion(t *testing.T, d *harness.Cluster) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	watch := exec.CommandContext(ctx, harness.Binary("provisionr"), "get", "machines", "-l", "env=prod", "--follow")
	watch.Env, watch.Stderr = d.Env(), t.Output()
	out, err := watch.StdoutPipe()
	if err == nil {
		err = watch.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { cancel(); _ = watch.Wait() }()
	lines := bufio.NewScanner(out)
	expect := func(event string) {
		for lines.Scan() {
			if t.Log(lines.Text()); strings.HasPrefix(lines.Text(), event) {
				return
			}
		}
		t.Fatalf("the watch ended before a machine was %s", event)
	}
	expect("added")
	id := d.Machines("web")[0].Metadata.Name
	d.RunScript(t, `
		provisionr wait machine web-1 --for deleted --timeout 1s # exits with 1 and prints "still waiting for"
		provisionr wait machines --for status.phase=redy # exits with 1
		test -z "$(provisionr get machines -l env=test -o name)"
		provisionr delete machine web-1
		provisionr wait machine `+id+` --for deleted
		provisionr wait machine web-1 --for status.launch.attempt=1
		provisionr why web-1 # prints "previous machine `+id+`: web-1 is being deleted"`)
	expect("removed")
}
