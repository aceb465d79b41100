package clouds

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/azuretest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/azure"
)

// microsoft adapts a fake Azure server to [vendor], the interface through which this package's tests classify API calls, inject errors,
// and look for leaked or duplicate instances.
type microsoft struct{ *azuretest.Server }

// newMicrosoft returns an Azure with the documented permissions. For two seeds in three its first zone has no capacity, so that
// launches leave reserved interfaces and failed VMs.
func newMicrosoft(t *testing.T, seed uint64) vendor {
	actions, _ := azuretest.Documented()
	takes := between(rand.New(rand.NewPCG(seed, 0xa2)), 0, 8*time.Second)
	server := azuretest.New(azuretest.Config{Actions: actions, Lag: 3 * time.Second, Takes: takes})
	if seed%3 != 1 {
		server.SellOut("1", seed%3 == 0)
	}
	t.Cleanup(func() {
		for _, v := range server.Violations() {
			t.Errorf("violation of the API: %s", v)
		}
	})
	return microsoft{server}
}

func (microsoft) provider(client *http.Client) (provider.Provider, error) {
	return azure.New(azure.Config{ClusterID: reconciletest.ClusterID, Transport: client.Transport, Spec: azuretest.Spec("http://azure.test")})
}

func (microsoft) classify(r *http.Request, _ []byte) apiCall {
	_, path, _ := strings.Cut(r.URL.Path, "/providers/")
	parts := strings.Split(path, "/")
	if len(parts) < 2 {
		return apiCall{action: "blob", kind: readCall}
	}
	q := apiCall{action: parts[1] + "." + r.Method, kind: changeCall}
	switch {
	case len(parts) == 2 && parts[1] != "skus":
		q.action, q.kind = parts[1]+".list", listCall
	case r.Method == http.MethodGet:
		q.kind = readCall
	case q.action == "virtualMachines.PUT":
		q.kind = launchCall
	case q.action == "virtualMachines.DELETE":
		q.kind, q.terminates = terminateCall, parts[2:]
	}
	return q
}

func (microsoft) throttled(_ apiCall, rng *rand.Rand) response {
	recorder := httptest.NewRecorder()
	azuretest.Throttled(recorder, between(rng, 0, 20*time.Second))
	return response{status: recorder.Code, header: recorder.Header(), body: recorder.Body.Bytes()}
}

func (microsoft) unavailable(_ apiCall, rng *rand.Rand) response {
	if rng.IntN(3) == 0 {
		return gatewayErrorPage()
	}
	return newResponse(http.StatusServiceUnavailable, "application/json", `{"error":{"code":"ServiceUnavailable","message":"Try again later."}}`)
}

func (m microsoft) instances() (all []instance) {
	for name, vm := range m.VMs() {
		i := instance{id: name, machine: *vm.Tags[provider.TagMachine], slot: *vm.Tags[provider.TagSlot]}
		i.running = vm.State != "Deleting" && vm.Power == "running"
		i.live = i.running || vm.State != "Deleting" && vm.Power == "starting"
		all = append(all, i)
	}
	return all
}

func (m microsoft) launchCounts() map[string]int { return m.Made() }

func (m microsoft) poolsWithFirewall() map[string]bool {
	all := map[string]bool{}
	for name := range m.Groups() {
		all[strings.SplitN(name, "-", 3)[2]] = true
	}
	return all
}

func (m microsoft) unattachedResources() []string { return m.Unused() }

// kill has the guest shut down.
func (m microsoft) kill(t failer, i instance) {
	t.Helper()
	if !m.ChangeVM(i.id, func(vm *azuretest.VM) { vm.Power = "stopped" }) {
		t.Errorf("cannot kill: there is no %s", i.id)
	}
}
