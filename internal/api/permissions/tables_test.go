package permissions

import (
	"cmp"
	"go/format"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sourcePatterns describes how to find the required permissions in a provider's source code. The fake clouds enforce the permission
// tables too, but only on the code paths that tests execute.
type sourcePatterns struct {
	// call is a regular expression that matches a call of the vendor's API, and captures its subject and verb. needs returns the
	// space-separated permissions that such a call requires.
	call  string
	needs func(subject, verb string) string
	// implied maps a regular expression to the permissions that the matching code requires. It covers request fields that need
	// permissions of their own, and calls made without the SDK.
	implied map[string]string
}

func lowerFirst(s string) string { return strings.ToLower(s[:1]) + s[1:] }

var patternsByProvider = map[string]sourcePatterns{
	"aws": {
		call: `\b(\w+)\.(\w+)Input\{`,
		needs: func(service, action string) string {
			if action == "GetCallerIdentity" {
				return ""
			}
			return strings.Replace(service, "elb", "elasticloadbalancing", 1) + ":" + action
		},
		implied: map[string]string{
			`IamInstanceProfile`:    "iam:PassRole",
			`InstanceMarketOptions`: "iam:CreateServiceLinkedRole",
			`KmsKeyId`:              "kms:CreateGrant kms:Decrypt kms:DescribeKey kms:GenerateDataKeyWithoutPlaintext kms:ReEncrypt*",
			`NewAssumeRoleProvider`: "sts:AssumeRole",
			`\.GetServiceQuota"`:    "servicequotas:GetServiceQuota",
		},
	},
	"gce": {
		call: `\.([A-Z]\w+[a-rt-z]s)\.([A-Z]\w+)\(`,
		needs: func(collection, method string) string {
			return "compute." + lowerFirst(collection) + "." + cmp.Or(googleVerbs[method], lowerFirst(method))
		},
		implied: map[string]string{
			`Firewalls\.Insert`:           "compute.networks.updatePolicy",
			`Images\.Insert`:              "compute.images.setLabels compute.disks.useReadOnly",
			`\bLabels:`:                   "compute.instances.setLabels compute.disks.setLabels",
			`compute\.Metadata\{`:         "compute.instances.setMetadata",
			`compute\.Tags\{`:             "compute.instances.setTags",
			`compute\.ServiceAccount\{`:   "compute.instances.setServiceAccount iam.serviceAccounts.actAs",
			`compute\.NetworkInterface\{`: "compute.subnetworks.use compute.networks.use",
			`compute\.AccessConfig\{`:     "compute.subnetworks.useExternalIp compute.networks.useExternalIp",
			`InitializeParams`:            "compute.disks.create",
			`SourceImage`:                 "compute.images.useReadOnly",
			`\bSource\b`:                  "compute.disks.use",
			`AttachNetworkEndpoints`:      "compute.instances.use",
			`NatIP`:                       "compute.addresses.use",
			`ResourcePolicies =`:          "compute.resourcePolicies.use",
		},
	},
	"azure": {
		call: `\.([a-z]\w+)\.(Begin\w+|New\w+Pager|Get\(ctx|Generalize|Retrieve\w+)`,
		needs: func(client, method string) string {
			resource := cmp.Or(azureClients[client], client)
			switch method = strings.TrimPrefix(method, "Begin"); {
			case method == "Get(ctx", strings.HasSuffix(method, "Pager"):
				return resource + "/read"
			case strings.HasSuffix(method, "Update"):
				return resource + "/write"
			case method == "Delete":
				return resource + "/delete"
			}
			return resource + "/" + lowerFirst(method) + "/action"
		},
		implied: map[string]string{
			`vms\.Begin`:                      compute + "locations/operations/read",
			`disks\.Begin`:                    compute + "locations/diskOperations/read",
			`interfaces\.Begin`:               network + "locations/operations/read",
			`NetworkInterfaceReference`:       network + "networkInterfaces/join/action",
			`armnetwork\.Subnet\{`:            network + "virtualNetworks/subnets/join/action",
			`SecurityGroup\{ID`:               network + "networkSecurityGroups/join/action",
			`\.PublicIPAddress =`:             network + "publicIPAddresses/join/action",
			`\bApplicationSecurityGroups\b`:   network + "applicationSecurityGroups/joinIpConfiguration/action",
			`SourceApplicationSecurityGroups`: network + "applicationSecurityGroups/joinNetworkSecurityRule/action",
			`armnetwork\.RouteTable`:          network + "routeTables/read",
			`Microsoft\.Network/locations/`:   network + "locations/usages/read",
			`/artifacttypes/`:                 compute + "locations/publishers/artifacttypes/offers/skus/versions/read",
			`BeginHealth`:                     network + "locations/operationResults/read",
			`LoadBalancerBackendAddress\{`:    network + "virtualNetworks/joinLoadBalancer/action",
			`galleries`:                       compute + "galleries/images/read " + compute + "galleries/images/versions/read",
			`DiskEncryptionSet`:               compute + "diskEncryptionSets/read",
			`ProximityPlacementGroup`:         compute + "proximityPlacementGroups/read " + compute + "proximityPlacementGroups/write",
			`identityType`:                    "Microsoft.ManagedIdentity/userAssignedIdentities/read",
			`UserAssignedIdentities`:          "Microsoft.ManagedIdentity/userAssignedIdentities/assign/action",
			`/agreements/`:                    "Microsoft.MarketplaceOrdering/offertypes/publishers/offers/plans/agreements/read",
		},
	},
	"vsphere": {
		call: `\b(methods)\.(\w+)`,
		needs: func(_, method string) string {
			if privileges, ok := vSphereMethods[method]; ok {
				return privileges
			}
			return method
		},
		implied: map[string]string{
			`InstanceUuid:`:       "VirtualMachine.Config.Settings",
			`NumCPUs:`:            "VirtualMachine.Config.CPUCount",
			`MemoryMB:`:           "VirtualMachine.Config.Memory",
			`ExtraConfig:`:        "VirtualMachine.Config.AdvancedConfig",
			`\.Annotation`:        "VirtualMachine.Config.Annotation",
			`VAppConfigRemoved`:   "VApp.ApplicationConfig",
			`SpecOperationAdd`:    "VirtualMachine.Config.AddRemoveDevice VirtualMachine.Config.AddExistingDisk",
			`SpecOperationEdit`:   "VirtualMachine.Config.EditDevice VirtualMachine.Config.DiskExtend",
			`SpecOperationRemove`: "VirtualMachine.Config.RemoveDisk",
			`FileOperationCreate`: "VirtualMachine.Config.AddNewDisk",
			`RelocateSpec`:        "Resource.AssignVMToPool Datastore.AllocateSpace",
			`VirtualEthernetCard`: "Network.Assign",
		},
	},
}

// googleVerbs maps an API method to the verb of its permission, where the two differ.
var googleVerbs = map[string]string{
	"Insert": "create", "Patch": "update", "AddInstances": "update", "RemoveInstances": "update",
	"AggregatedList": "list", "ListInstances": "list", "Wait": "get", "GetXpnHost": "get", "GetHealth": "get", "ListNetworkEndpoints": "get",
}

var azureClients = map[string]string{
	"vms": compute + "virtualMachines", "disks": compute + "disks", "images": compute + "images",
	"skus": compute + "skus", "usage": compute + "locations/usages",
	"interfaces": network + "networkInterfaces", "addresses": network + "publicIPAddresses", "networks": network + "virtualNetworks",
	"backendPools": network + "loadBalancers/backendAddressPools", "balancingRules": network + "loadBalancers/loadBalancingRules",
	"securityGroups": network + "networkSecurityGroups", "appGroups": network + "applicationSecurityGroups",
}

var vSphereMethods = map[string]string{
	"CloneVM_Task":             "VirtualMachine.Provisioning.DeployTemplate VirtualMachine.Inventory.CreateFromExisting",
	"Destroy_Task":             "VirtualMachine.Inventory.Delete",
	"PowerOnVM_Task":           "VirtualMachine.Interact.PowerOn",
	"PowerOffVM_Task":          "VirtualMachine.Interact.PowerOff",
	"ShutdownGuest":            "VirtualMachine.Interact.PowerOff",
	"ResetVM_Task":             "VirtualMachine.Interact.Reset",
	"SearchDatastore_Task":     "Datastore.Browse",
	"MakeDirectory":            "Datastore.FileManagement",
	"DeleteVirtualDisk_Task":   "Datastore.FileManagement",
	"DeleteDatastoreFile_Task": "Datastore.FileManagement",
	"ReconfigVM_Task":          "", // The privileges depend on the request's fields.

	// The built-in role Read-only permits these methods.
	"Login": "", "Logout": "", "FindByUuid": "", "FindChild": "", "HasPrivilegeOnEntities": "",
	"RetrievePropertiesEx": "", "ContinueRetrievePropertiesEx": "",
}

// sourceOf returns a provider's code without comments. It omits the EC2 dry runs that check permissions, because they would make every
// row of the table look necessary.
func sourceOf(t *testing.T, kind string) string {
	top, _ := filepath.Glob("../../../server/provider/" + kind + "/*.go")
	below, _ := filepath.Glob("../../../server/provider/" + kind + "/*/*.go")
	var b strings.Builder
	for _, name := range append(top, below...) {
		if strings.HasSuffix(name, "_test.go") || filepath.Base(name) == "check_permissions.go" {
			continue
		}
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, name, nil, 0)
		if err == nil {
			err = format.Node(&b, set, file)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return regexp.MustCompile(`probeOf\(.*`).ReplaceAllString(b.String(), "")
}

func TestTablesGrantWhatTheCodeCallsAndNoMore(t *testing.T) {
	for kind, r := range patternsByProvider {
		source := sourceOf(t, kind)
		granted := Accounts[kind].Table.Names()
		needed := map[string]bool{}
		need := func(code, names string) {
			for name := range strings.FieldsSeq(names) {
				if needed[name] = true; !slices.Contains(granted, name) {
					t.Errorf("%s: %s needs %s, which the table lacks", kind, code, name)
				}
			}
		}
		for _, call := range regexp.MustCompile(r.call).FindAllStringSubmatch(source, -1) {
			need(call[0], r.needs(call[1], call[2]))
		}
		for pattern, names := range r.implied {
			if code := regexp.MustCompile(pattern).FindString(source); code != "" {
				need(code, names)
			}
		}
		for _, name := range granted {
			if !needed[name] {
				t.Errorf("%s: the table grants %s, which no call needs", kind, name)
			}
		}
	}
}
