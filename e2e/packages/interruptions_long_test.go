//go:build machine

package packages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/e2e/harness"
)

// calledPool has default settings for rollouts. Its service is down for a second whenever it restarts, and logs each start beside the
// hand-overs. The pool caller calls it through the agent's resolver.
const calledPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  repositories: [%s]
  packages: [app]
  files: [{path: /etc/app.conf, content: "one"}]
  certificates: [{path: /etc/app-tls, lifetime: 720h}]
  services:
    - name: app
      override: |
        [Service]
        StateDirectory=app
        ExecStartPre=+sh -c 'grep -qv wrong /etc/app.conf && sleep 1 && echo start | tee -a /var/log/turns >/var/lib/app/data'
      restartOn: [/etc/app.conf, /etc/app-tls]
  checks: [{name: answers, tcp: 8080}]
  firewall:
    rules: [{name: http, ports: ["8080"], from: [any]}]
  backups: {paths: [/var/lib/app], stop: [app]}
  rollout:
    beforeLeaving: [sh, -c, "echo $PROVISIONR_LEAVING_FOR >>/var/log/turns"]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: caller}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  files:
    - path: /usr/local/bin/call
      mode: "0755"
      content: |
        #!/bin/bash
        while sleep 0.1; do
          timeout 5 bash -c 'exec 3<>/dev/tcp/app.provisionr.internal/8080 && echo >&3 && grep -q "^app" <&3' || date +%%T.%%N
        done >>/run/failures 2>&1
  services:
    - {name: call, content: "[Service]\nExecStart=/usr/local/bin/call\n", waitFor: [{pool: app, port: 8080}]}
`

// TestNoCallFailsDuringInterruptions calls a pool by its name, without a pause or a retry, while its machines are interrupted in every way.
//
//test:run release
func TestNoCallFailsDuringInterruptions(t *testing.T) {
	d := harness.StartCluster(t)
	repo := serveAptRepo(t, d.Subnet.Gateway()+":80")
	repo.publish(repo.app("1.0", "libapp"), repo.libapp("1.0"))
	manifest := fmt.Sprintf(calledPool, repo.entry())
	d.ApplyAndWait(manifest)
	d.CLI("apply", "-f", "../../examples/workflows/rolling-restart.yaml", "--yes")
	edit := func(from, to string) string {
		manifest = strings.Replace(manifest, from, to, 1)
		return manifest
	}
	// interruption checks that no call fails during act, and that app-1 has handed over and then started its service.
	interruption := func(name, wantLog string, act func(d *harness.Cluster)) {
		nextStep(d, name, func(d *harness.Cluster) {
			d.CLI(harness.ShellArgs("app-1", ": >/var/log/turns")...)
			d.CLI(harness.ShellArgs("caller-1", ": >/run/failures")...)
			stop := callByName(d, "app")
			defer stop()
			act(d)
			d.CLI("wait", "app", "--timeout", "5m")
			if got := d.CLI("exec", "app-1", "--", "xargs", "-a", "/var/log/turns"); strings.TrimSpace(got) != wantLog {
				d.T.Errorf("app-1 has logged %q, want %q", got, wantLog)
			}
			if failures := d.CLI("exec", "caller-1", "--", "cat", "/run/failures"); failures != "" {
				d.T.Errorf("calls from another pool failed:\n%s", failures)
			}
		})
	}
	interruption("a restart", "change start", func(d *harness.Cluster) { d.ApplyAndWait(edit(`"one"`, `"two"`)) })
	interruption("a reboot", "reboot start", func(d *harness.Cluster) { d.CLI("machine", "reboot", "pool/app", "--yes") })
	interruption("a package upgrade", "change start", func(d *harness.Cluster) {
		repo.publish(repo.app("2.0", "libapp"), repo.libapp("1.0"))
		d.CLI("lock", "update", "app", "app", "--yes")
	})
	interruption("a renewal", "change start", func(d *harness.Cluster) { d.ApplyAndWait(edit("720h", "700h")) })
	interruption("a workflow's step", "change start", func(d *harness.Cluster) {
		d.CLI("workflow", "run", "rolling-restart", "-p", "pool=app", "-p", "service=app")
	})
	interruption("a backup that stops the service", "change start", func(d *harness.Cluster) { d.CLI("backup", "run", "app") })
	interruption("a restore", "change start", func(d *harness.Cluster) { d.CLI("backup", "restore", "app-1", "--yes") })
	interruption("a rejected change", "change start", func(d *harness.Cluster) {
		d.ExpectApplyFails(edit(`"two"`, `"wrong"`), "halted")
		d.Eventually("app-1 is back in the name", time.Minute, func() error {
			if addresses, _, err := resolve(d, "app"); len(addresses) != 2 {
				return fmt.Errorf("it has %v (%v)", addresses, err)
			}
			return nil
		})
		d.ApplyAndWait(edit(`"wrong"`, `"two"`))
	})
	interruption("a replacement", "start", func(d *harness.Cluster) { d.ReplaceAndWait("app", "app-1") })
}

// callByName calls port 8080 of a pool twenty times a second until stop is called, which reports the failures. It uses each answer of the
// name server for as long as the TTL allows.
func callByName(d *harness.Cluster, pool string) (stop func()) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}
	var addresses []string
	var expires time.Time
	call := func() (err error) {
		if time.Now().After(expires) {
			if addresses, expires, err = resolve(d, pool); err != nil {
				return err
			}
		}
		response, err := client.Get("http://" + addresses[rand.N(len(addresses))] + ":8080/")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		_, err = io.Copy(io.Discard, response.Body)
		return err
	}
	ctx, cancel := context.WithCancel(d.T.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		calls := 0
		for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
			calls++
			if err := call(); err != nil {
				d.T.Errorf("the call at %s failed: %v", time.Now().Format(time.StampMilli), err)
			}
		}
		d.T.Logf("made %d calls", calls)
	}()
	return func() { cancel(); <-done }
}

// resolve asks the cluster for the addresses of a pool, and says until when they may be cached.
func resolve(d *harness.Cluster, pool string) (addresses []string, expires time.Time, err error) {
	s := d.Settings()
	question := new(dns.Msg).SetQuestion(pool+"."+s["DOMAIN"]+".", dns.TypeA)
	answer, err := dns.Exchange(question, net.JoinHostPort(s["DNS_ADDRESS"], s["DNS_PORT"]))
	if err != nil || len(answer.Answer) == 0 {
		return nil, expires, cmp.Or(err, fmt.Errorf("%s has no address", pool))
	}
	for _, record := range answer.Answer {
		addresses = append(addresses, record.(*dns.A).A.String())
	}
	return addresses, time.Now().Add(time.Duration(answer.Answer[0].Header().Ttl) * time.Second), nil
}
