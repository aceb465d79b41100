package permissions

import (
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// AWS lists the IAM actions that the AWS provider needs. As in the other tables, a row consists of the feature that needs the
// permissions, their scope, a common prefix, and the space-separated rest of each name. Here the scope is the Resource of a policy
// statement.
var AWS = Table{
	{always, "*", "ec2:", "RunInstances StartInstances RebootInstances TerminateInstances CreateTags GetConsoleOutput DeleteNetworkInterface"},
	{always, "*", "ec2:", "CreateSecurityGroup DeleteSecurityGroup"},
	{always, "*", "ec2:", "AuthorizeSecurityGroupIngress AuthorizeSecurityGroupEgress RevokeSecurityGroupIngress"},
	{always, "*", "ec2:", "CreateVolume AttachVolume ModifyVolume DeleteVolume"},
	{always, "*", "ec2:Describe", "Images Instances InstanceStatus InstanceTypeOfferings InstanceTypes SpotInstanceRequests Volumes"},
	{always, "*", "ec2:Describe", "NetworkInterfaces Regions SecurityGroups Subnets Vpcs"},
	{&Feature{"", "a Network without subnets", namesNoSubnets}, "*", "ec2:", "DescribeRouteTables"},
	{&Feature{"", "checking placement.keyPair", placementSets((*provisionrv1.Placement).GetKeyPair)}, "*", "ec2:", "DescribeKeyPairs"},
	{&Feature{"", "checking placement.group", PlacementGroup.usedBy}, "*", "ec2:", "DescribePlacementGroups"},
	{Checks, "*", "servicequotas:", "GetServiceQuota"},
	{bake, "*", "ec2:", "CreateImage DeregisterImage DescribeSnapshots DeleteSnapshot"},
	{LoadBalancers, "*", "elasticloadbalancing:", "DescribeTargetGroups DescribeTargetHealth"},
	{LoadBalancers, "arn:*:elasticloadbalancing:*:*:targetgroup/GROUP_NAME/*", "elasticloadbalancing:", "RegisterTargets DeregisterTargets"},
	{reservedAddresses, "*", "ec2:", "DescribeAddresses AssociateAddress"},
	{&Feature{"large-firewalls", "pools with more than 60 firewall rules", nil}, "*", "ec2:", "ModifyNetworkInterfaceAttribute"},
	{ImageParameter, "arn:*:ssm:*:*:parameter/PARAMETER_NAME", "ssm:", "GetParameter"},
	{DiskKeys, "arn:*:kms:*:*:key/KEY_ID", "kms:", "CreateGrant Decrypt DescribeKey GenerateDataKeyWithoutPlaintext ReEncrypt*"},
	{Identity, "arn:*:iam::*:role/ROLE_OF_THE_MACHINES", "iam:", "PassRole"},
	{firstSpot, "arn:*:iam::*:role/aws-service-role/spot.amazonaws.com/*", "iam:", "CreateServiceLinkedRole"},
	{assumeRole, "arn:*:iam::*:role/ROLE_OF_THE_PROVIDER", "sts:", "AssumeRole"},
}

var (
	firstSpot  = &Feature{"spot", "the account's first spot instance", func(w wish) bool { return w.GetSpot() != nil }}
	assumeRole = &Feature{"assume-role", "roleArn: this statement is for the servers' own credentials, the others for that role", nil}
)

func namesNoSubnets(w wish) bool { return len(w.GetNetwork().GetSpec().GetSubnets()) == 0 }

// The scopes of GCE and Azure.
const (
	// Own is the provider's project or resource group.
	Own = "own"
	// Network is the project of the network, or the virtual network.
	Network = "network"
	// Subnet is the machines' subnet.
	Subnet = "subnet"
	// Named is the resource that the manifest names for the feature, such as the service account in placement.identity.
	Named = "named"
	// Subscription is the Azure subscription that contains the resource group.
	Subscription = "subscription"
)

// GCE has the permissions of Google Cloud's IAM.
var GCE = Table{
	{always, Own, "compute.instances.", "create delete get list reset resume start setLabels setMetadata setTags getSerialPortOutput"},
	{always, Own, "compute.disks.", "create delete list setLabels"},
	{always, Own, "compute.", "machineTypes.list regions.get regions.list zones.list projects.get zoneOperations.get"},
	{always, Network, "compute.firewalls.", "create delete get list update"},
	{always, Network, "compute.", "networks.get networks.list networks.updatePolicy subnetworks.list subnetworks.use globalOperations.get"},
	{Checks, Network, "compute.", "routers.list routes.list"},
	{PublicAddress, Network, "compute.", "subnetworks.useExternalIp"},
	{&Feature{reservedAddresses.Name, reservedAddresses.Use + ", with public-address", hasReservedAddresses}, Own, "compute.addresses.", "list use"},
	{&Feature{"kept-disks", "kept disks", anyDiskSets((*provisionrv1.Disk).GetKeep)}, Own, "compute.disks.", "get resize use"},
	{&Feature{"disk-types", "a disk's type", anyDiskSets((*provisionrv1.Disk).GetType)}, Own, "compute.", "diskTypes.list"},
	{&Feature{"custom-types", "custom machine types", hasCustomType}, Own, "compute.", "machineTypes.get"},
	{OwnImages, Own, "compute.images.", "get getFromFamily list useReadOnly"},
	{PlacementGroup, Own, "compute.resourcePolicies.", "get list use"},
	{Identity, Own, "compute.", "instances.setServiceAccount"},
	{Identity, Named, "iam.", "serviceAccounts.actAs"},
	{LegacyNetwork, Network, "compute.", "networks.use"},
	{LegacyPublic, Network, "compute.", "networks.useExternalIp"},
	{bake, Own, "compute.images.", "create delete get list setLabels useReadOnly"},
	{bake, Own, "compute.", "disks.useReadOnly"},
	{LoadBalancers, Own, "compute.", "backendServices.get regionBackendServices.get instances.use"},
	{LoadBalancers, Own, "compute.instanceGroups.", "list update"},
	{LoadBalancers, Own, "compute.networkEndpointGroups.", "get attachNetworkEndpoints detachNetworkEndpoints"},
}

func hasCustomType(w wish) bool {
	return slices.ContainsFunc(w.GetHardware().GetTypes(), func(name string) bool { return strings.Contains(name, "custom-") })
}

const compute, network = "Microsoft.Compute/", "Microsoft.Network/"

// Azure has the actions of Azure's roles.
var Azure = Table{
	{always, Own, compute + "virtualMachines/", "read write delete"},
	{always, Own, compute + "virtualMachines/", "start/action restart/action attachDetachDataDisks/action retrieveBootDiagnosticsData/action"},
	{always, Own, compute + "disks/", "read write delete"},
	{always, Own, network + "networkInterfaces/", "read write delete join/action"},
	{always, Own, network + "networkSecurityGroups/", "read write delete join/action"},
	{always, Own, network + "applicationSecurityGroups/", "read write delete joinIpConfiguration/action joinNetworkSecurityRule/action"},
	{always, Own, network, "publicIPAddresses/read"},
	{always, Network, network, "virtualNetworks/read"},
	{always, Subnet, network, "virtualNetworks/subnets/join/action"},
	{always, Subscription, compute, "skus/read locations/publishers/artifacttypes/offers/skus/versions/read"},
	{always, Subscription, compute + "locations/", "usages/read operations/read diskOperations/read"},
	{always, Subscription, network, "locations/operations/read"},
	{Checks, Named, network, "routeTables/read"},
	{Checks, Subscription, network, "locations/usages/read"},
	{Checks, Subscription, "Microsoft.MarketplaceOrdering/", "offertypes/publishers/offers/plans/agreements/read"},
	{PublicAddress, Own, network + "publicIPAddresses/", "write delete join/action"},
	{bake, Own, compute + "images/", "read write delete"},
	{bake, Own, compute + "virtualMachines/", "deallocate/action generalize/action"},
	{OwnImages, Named, compute, "images/read galleries/images/read galleries/images/versions/read"},
	{PlacementGroup, Named, compute + "proximityPlacementGroups/", "read write"},
	{Identity, Named, "Microsoft.ManagedIdentity/userAssignedIdentities/", "read assign/action"},
	{DiskKeys, Named, compute, "diskEncryptionSets/read"},
	{LoadBalancers, Named, network + "loadBalancers/backendAddressPools/", "read write"},
	{LoadBalancers, Named, network + "loadBalancers/loadBalancingRules/", "read health/action"},
	{LoadBalancers, Network, network, "virtualNetworks/joinLoadBalancer/action"},
	{LoadBalancers, Subscription, network, "locations/operationResults/read"},
}

// VSphere lists the "Required privileges" of the vSphere API methods and fields that the provider uses. A scope is a kind of object.
var VSphere = Table{
	{always, "folder", "VirtualMachine.Inventory.", "CreateFromExisting Delete"},
	{always, "folder", "VirtualMachine.Interact.", "PowerOn PowerOff Reset"},
	{always, "folder", "VirtualMachine.Config.", "AddExistingDisk AddNewDisk AddRemoveDevice DiskExtend EditDevice RemoveDisk"},
	{always, "folder", "VirtualMachine.Config.", "AdvancedConfig Annotation CPUCount Memory Settings"},
	{always, "folder", "VApp.", "ApplicationConfig"},
	{always, "template", "VirtualMachine.Provisioning.", "DeployTemplate"},
	{always, "resource pool", "Resource.", "AssignVMToPool"},
	{always, "datastore", "Datastore.", "AllocateSpace Browse FileManagement"},
	{always, "port group", "Network.", "Assign"},
}

// openStack lists roles, named as in the services' default policies. It includes implied roles, because older versions of Keystone do
// not give those to an application credential.
var openStack = Table{
	{always, Own, "", "member reader"},
	{LoadBalancers, Own, "", "load-balancer_member"},
}
