package permissions

import (
	"os/exec"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestEveryKindHasAnAccount(t *testing.T) {
	kinds := new(provisionrv1.ProviderSpec).ProtoReflect().Descriptor().Oneofs().ByName("type").Fields()
	for i := range kinds.Len() {
		if _, ok := Accounts[string(kinds.Get(i).Name())]; !ok {
			t.Errorf("provider kind %s has no entry in Accounts", kinds.Get(i).Name())
		}
	}
}

func TestPolicyHasEveryRow(t *testing.T) {
	for kind, a := range Accounts {
		for _, name := range a.Table.Names() {
			if !strings.Contains(a.Format(a.Table), name) {
				t.Errorf("the policy for %s lacks %s", kind, name)
			}
		}
	}
}

func TestAzureAssignsTheNetworkActionsAtTheResourceGroup(t *testing.T) {
	// The script runs against a fake az command that prints its arguments and the role definitions.
	const az = `az() { echo "$@"; if [ "$2" = definition ]; then tr -d ' \n'; fi; }; `
	out, err := exec.Command("sh", "-ec", az+"SUBSCRIPTION=s RESOURCE_GROUP=g AZURE_CLIENT_ID=c\n"+azureRoles(Azure.With())).CombinedOutput()
	for _, want := range []string{
		`{"Actions":["Microsoft.Network/virtualNetworks/read","Microsoft.Network/virtualNetworks/subnets/join/action"],` +
			`"AssignableScopes":["/subscriptions/s"],"Name":"provisionr-g-uses"}`,
		"--assignee c --role provisionr-g-uses --scope /subscriptions/s/resourceGroups/g\n",
	} {
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("got %s, %v; want %s", out, err, want)
		}
	}
}
