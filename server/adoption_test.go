package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/static"
)

// waitingSlot declares a pool of one machine on the static provider. That provider launches nothing, so the pool's only slot, db-1,
// waits until an operator supplies (adopts) an existing host.
const waitingSlot = `
objects {provider {api_version: "provisionr/v1" kind: "Provider" metadata {name: "metal"} spec {static {}}}}
objects {network {api_version: "provisionr/v1" kind: "Network" metadata {name: "rack"} spec {provider: "metal" cidr: "198.51.100.0/24"}}}
objects {pool {
	api_version: "provisionr/v1" kind: "Pool" metadata {name: "db"}
	spec {size: 1 provider: "metal" network: "rack" os {distribution: "debian" release: "12"}}
}}`

// A slot waits for an existing machine to be adopted, and meanwhile the server is upgraded. The join script and the user-data must then
// have the hashes of the new agent binaries.
func TestSlotThatWaitedThroughAnUpgradeGetsTheNewAgents(t *testing.T) {
	c := newTestCluster(t)
	config := c.config("a")
	config.NetworkHosts = map[string]string{"rack": "198.51.100.1"}
	config.Kinds = []provider.Kind{static.Kind()}
	a := c.start(config)
	var apply provisionrv1.ApplyRequest
	if err := prototext.Unmarshal([]byte(waitingSlot), &apply); err != nil {
		t.Fatal(err)
	}
	if _, err := provisionrv1.NewManifestServiceClient(a.api).Apply(t.Context(), &apply); err != nil {
		t.Fatal(err)
	}
	var adopted *provisionrv1.AdoptMachineResponse
	c.eventually("the slot waits", func() (err error) {
		request := &provisionrv1.AdoptMachineRequest{Name: "db-1", Address: "198.51.100.7"}
		adopted, err = provisionrv1.NewMachineServiceClient(a.api).AdoptMachine(t.Context(), request)
		return err
	})

	// Upgrade the server: restart it with different agent binaries.
	a.stop()
	for _, name := range []string{"provisionr-agent-amd64", "provisionr-agent-arm64"} {
		if err := os.WriteFile(filepath.Join(c.agents, name), []byte("the next "+name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	a = c.start(config)
	script, err := a.adoptScript(adopted.GetMachine())
	if err != nil {
		t.Fatal(err)
	}
	data, err := provisionrv1.NewMachineServiceClient(a.api).GetUserData(t.Context(), &provisionrv1.GetMachineRequest{Name: "db-1"})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"script": string(script), "user-data": data.GetUserData()} {
		for arch, hash := range a.agents.SHA256() {
			if !strings.Contains(text, hash) {
				t.Errorf("the %s would refuse the server's agent for %s", name, arch)
			}
		}
	}
}
