//go:build machine

package health

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/labtest"
	"github.com/provisionr/provisionr/e2e/support/plugintest"
)

const (
	vendorPort, downloadPort, backupPort = 8091, 8092, 8093
	downloadContent                      = "a table of prices\n"
	cloudDownFile                        = "cloud-is-down"
)

// outageCloud is the format of a plugin provider and its network. Its arguments are the plugin's data directory, the file whose
// existence makes the plugin fail, the network's CIDR, and the address of the DNS and NTP server.
const outageCloud = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: cloud}
spec:
  plugin: {name: outage, settings: {data: %q, downWhile: %q}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: cloud}
spec: {provider: cloud, cidr: %s, managed: true, dnsServers: [%[4]s], ntpServers: [%[4]s]}
`

// outageWeb is the format of the pool under test. Its arguments are the apt repository's keys and the download's SHA-256. The service's
// unit has no [Install] section, so only the agent starts it after a boot.
const outageWeb = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: cloud
  network: cloud
  os: {distribution: debian, release: "12"}
  repositories: [{name: vendor, uris: ["http://apt.example.com:8091/"], suites: [stable], components: [main], signedBy: %q}]
  packages: [app]
  packageLock: none # Only an unlocked pool depends on its repository and its download site.
  downloads: [{path: /opt/prices, urls: ["http://downloads.example.com:8092/prices"], sha256: "%x"}]
  services: [{name: app, content: "[Service]\nStateDirectory=app\nExecStartPre=touch /var/lib/app/rows\nExecStart=/usr/bin/app\n"}]
  checks: [{name: app, http: "http://localhost:8080/"}]
  firewall: {rules: [{name: http, ports: ["8080"], from: [network]}]}
  backups: {paths: [/var/lib/app], repository: "rest:http://backups.example.com:8093/web", secret: backups}
`

// outageClient is the format of the client's pool. Its argument is the SHA-256 of the client program. It does not refer to the pool
// web, so its agent must query the servers for that pool's DNS name.
const outageClient = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: client}
spec:
  size: 1
  provider: cloud
  network: cloud
  os: {distribution: debian, release: "12"}
  downloads: [{path: /opt/app, mode: "0755", urls: ["http://downloads.example.com:8092/app"], sha256: "%x"}]
  services: [{name: client, content: "[Service]\nExecStart=/opt/app web.provisionr.internal\nStandardOutput=append:/run/calls\n"}]
`

// outageFixture is a pool of two machines, fakes of all its external dependencies, and a client machine. In each round, the client
// sends a request to the pool's machines and logs which processes answered.
type outageFixture struct {
	*harness.Cluster
	// lab provides DNS, NTP and the web sites on the machines' network.
	lab        *labtest.Lab
	keyExpired atomic.Bool
	// callLog is the file in which the client writes one line for each round.
	callLog string
	// originalMachines maps each slot to the machine that it had before any outage.
	originalMachines map[string]harness.Machine
}

func newOutageFixture(t *testing.T) *outageFixture {
	w := &outageFixture{}
	w.startCloud(t)
	app := plugintest.Build(t, "../support/outageapp")
	keys := w.serveVendor(app)
	downloads := fstest.MapFS{"prices": {Data: []byte(downloadContent)}, "app": {Data: harness.ReadFile(t, app)}}
	w.lab.Serve("downloads.example.com", downloadPort, http.FileServerFS(downloads))
	w.lab.Serve("backups.example.com", backupPort, labtest.Restic())
	w.SetSecret("backups", "the password of the backups")
	w.ApplyAndWait(fmt.Sprintf(outageWeb, keys, sha256.Sum256([]byte(downloadContent))))
	w.CLI("backup", "run", "web")
	w.ApplyAndWait(fmt.Sprintf(outageClient, sha256.Sum256(downloads["app"].Data)))
	w.originalMachines = w.MachinesBySlot("web")
	w.originalMachines["client-1"] = w.MachinesBySlot("client")["client-1"]
	w.callLog = fmt.Sprintf("/proc/%d/root/run/calls", harness.InitPID(t, w.originalMachines["client-1"].Metadata.Name))
	return w
}

// startCloud starts the server with the plugin provider, and attaches the lab to the provider's network before any machine is launched.
func (w *outageFixture) startCloud(t *testing.T) {
	address := harness.AddHostAddress(t)
	w.Cluster = harness.StartCluster(t, "--no-local", "--network-host", "cloud="+address, "--plugin",
		"outage="+plugintest.Build(t, "../support/outageplugin"))
	downWhile := filepath.Join(w.Dir, cloudDownFile)
	w.ApplyAndWait(fmt.Sprintf(outageCloud, filepath.Join(w.DataDir(), "s1"), downWhile, w.Subnet.CIDR(), labtest.Address(w.Subnet)))
	var link []string
	w.Eventually("the cloud's network exists", time.Minute, func() error {
		if link = strings.Fields(harness.RunOnHost(t, "ip", "-o", "address", "show", "to", w.Subnet.Gateway()+"/32")); len(link) == 0 {
			return errors.New("no bridge has the gateway's address")
		}
		return nil
	})
	w.lab = labtest.Start(t, w.Subnet, labtest.ThisHost, link[1])
}

// serveVendor serves an apt repository with the package "app", and returns the repository's public keys. While keyExpired is true, it
// serves an index that is signed with an expired key.
func (w *outageFixture) serveVendor(program string) string {
	dir := w.T.TempDir()
	keys := harness.RunOnHost(w.T, "testdata/outage/vendor.sh", dir, program)
	w.lab.Serve("apt.example.com", vendorPort, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		name := r.URL.Path
		if strings.HasSuffix(name, "/InRelease") && w.keyExpired.Load() {
			name += ".expired"
		}
		clear(r.Header) // Both indexes have the same age, so a conditional request would miss the switch.
		http.ServeFileFS(out, r, os.DirFS(filepath.Join(dir, "www")), name)
	}))
	return keys + "\n"
}

// runOn runs a script on a machine without the help of its agent or of a server.
func (w *outageFixture) runOn(slot, script string) {
	w.T.Helper()
	harness.RunOnHost(w.T, "nsenter", "--all", "--target", fmt.Sprint(harness.InitPID(w.T, w.originalMachines[slot].Metadata.Name)),
		"env", "-i", "sh", "-ec", script)
}

func (w *outageFixture) runOnWebMachines(script string) {
	w.T.Helper()
	w.runOn("web-1", script)
	w.runOn("web-2", script)
}

// clientResults waits until the client has finished one more round of requests, and returns the results of all rounds so far.
func (w *outageFixture) clientResults() (lines []string) {
	w.T.Helper()
	before := strings.Count(string(harness.ReadFile(w.T, w.callLog)), "\n")
	w.Eventually("the client calls", time.Minute, func() error {
		lines = strings.Split(string(harness.ReadFile(w.T, w.callLog)), "\n")
		if lines = lines[:len(lines)-1]; len(lines) == before {
			return errors.New("it has finished no further round")
		}
		return nil
	})
	return lines
}
