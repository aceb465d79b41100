package azuretest

import (
	"context"
	"net/http"
	"strings"

	azfake "github.com/Azure/azure-sdk-for-go/sdk/azcore/fake"
	compute "github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	computefake "github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9/fake"
	network "github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"
	networkfake "github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12/fake"
)

// sdkServer returns the Azure SDK's fake server for the requested kind of resource, and the name of the matching SDK client. The server
// is nil if there is none. Each request gets a new server, because the SDK's servers track pages and operations by path alone, which
// would mix up concurrent clients.
func (c *call) sdkServer() (client string, server transport) {
	switch {
	case c.kind == "virtualMachines":
		return "VirtualMachines", c.vmServer()
	case c.kind == "disks":
		return "Disks", c.diskServer()
	case c.kind == "images" && c.readOnly[strings.ToLower(c.r.URL.Path)] == nil:
		return "Images", c.imageServer()
	case c.kind == "skus":
		return "ResourceSKUs", c.skuServer()
	case c.rest == "usages" && c.namespace == "Microsoft.Compute":
		return "Usage", c.usageServer()
	case c.kind == "networkInterfaces":
		return "Interfaces", c.interfaceServer()
	case c.kind == "publicIPAddresses":
		return "PublicIPAddresses", c.addressServer()
	case c.kind == "networkSecurityGroups":
		return "SecurityGroups", c.securityGroupServer()
	case c.kind == "applicationSecurityGroups":
		return "ApplicationSecurityGroups", c.appSecurityGroupServer()
	case c.kind == "virtualNetworks":
		return "VirtualNetworks", c.networkServer()
	}
	return "", nil
}

type failure = azfake.ErrorResponder

// syncResponse wraps a result or an error as the SDK's fake servers expect it. asyncResponse does the same for a long-running
// operation, and pageResponse for one page of a list.
func syncResponse[T any](v T, err error) (r azfake.Responder[T], f failure) {
	r.SetResponse(http.StatusOK, v, nil)
	if err != nil {
		f.SetError(err)
	}
	return r, f
}

func asyncResponse[T any](status int, v T, err error) (r azfake.PollerResponder[T], f failure) {
	r.SetTerminalResponse(status, v, nil)
	if err != nil {
		f.SetError(err)
	}
	return r, f
}

func pageResponse[T any](v T, err error) (r azfake.PagerResponder[T]) {
	if err != nil {
		r.AddError(err)
	} else {
		r.AddPage(http.StatusOK, v, nil)
	}
	return r
}

func (c *call) vmServer() transport {
	return computefake.NewVirtualMachinesServerTransport(&computefake.VirtualMachinesServer{
		Get: func(
			_ context.Context, _, name string, o *compute.VirtualMachinesClientGetOptions,
		) (azfake.Responder[compute.VirtualMachinesClientGetResponse], failure) {
			v, err := c.vms.get(name)
			return syncResponse(compute.VirtualMachinesClientGetResponse{VirtualMachine: v.responseBody(deref(o).Expand != nil)}, err)
		},
		NewListPager: func(
			_ string, o *compute.VirtualMachinesClientListOptions,
		) azfake.PagerResponder[compute.VirtualMachinesClientListResponse] {
			list, err := c.listVMs(deref(o).Expand != nil, false)
			return pageResponse(compute.VirtualMachinesClientListResponse{VirtualMachineListResult: list}, err)
		},
		NewListAllPager: func(
			o *compute.VirtualMachinesClientListAllOptions,
		) azfake.PagerResponder[compute.VirtualMachinesClientListAllResponse] {
			list, err := c.listVMs(deref(o).Expand != nil, deref(deref(o).StatusOnly) == "true")
			return pageResponse(compute.VirtualMachinesClientListAllResponse{VirtualMachineListResult: list}, err)
		},
		BeginCreateOrUpdate: func(
			_ context.Context, _, name string, v compute.VirtualMachine, o *compute.VirtualMachinesClientBeginCreateOrUpdateOptions,
		) (azfake.PollerResponder[compute.VirtualMachinesClientCreateOrUpdateResponse], failure) {
			v, err := c.createVM(name, v, deref(deref(o).IfNoneMatch))
			return asyncResponse(http.StatusCreated, compute.VirtualMachinesClientCreateOrUpdateResponse{VirtualMachine: v}, err)
		},
		BeginDelete: func(
			_ context.Context, _, name string, _ *compute.VirtualMachinesClientBeginDeleteOptions,
		) (azfake.PollerResponder[compute.VirtualMachinesClientDeleteResponse], failure) {
			c.deleteVM(name)
			return asyncResponse(http.StatusAccepted, compute.VirtualMachinesClientDeleteResponse{}, nil)
		},
		BeginDeallocate: func(
			_ context.Context, _, name string, _ *compute.VirtualMachinesClientBeginDeallocateOptions,
		) (azfake.PollerResponder[compute.VirtualMachinesClientDeallocateResponse], failure) {
			return asyncResponse(http.StatusAccepted, compute.VirtualMachinesClientDeallocateResponse{}, c.deallocate(name))
		},
		Generalize: func(
			_ context.Context, _, name string, _ *compute.VirtualMachinesClientGeneralizeOptions,
		) (azfake.Responder[compute.VirtualMachinesClientGeneralizeResponse], failure) {
			return syncResponse(compute.VirtualMachinesClientGeneralizeResponse{}, c.generalize(name))
		},
		BeginRestart: func(
			_ context.Context, _, name string, _ *compute.VirtualMachinesClientBeginRestartOptions,
		) (azfake.PollerResponder[compute.VirtualMachinesClientRestartResponse], failure) {
			return asyncResponse(http.StatusAccepted, compute.VirtualMachinesClientRestartResponse{}, c.restartVM(name))
		},
		BeginStart: func(
			_ context.Context, _, name string, _ *compute.VirtualMachinesClientBeginStartOptions,
		) (azfake.PollerResponder[compute.VirtualMachinesClientStartResponse], failure) {
			return asyncResponse(http.StatusAccepted, compute.VirtualMachinesClientStartResponse{}, c.startVM(name))
		},
		BeginAttachDetachDataDisks: func(
			_ context.Context, _, name string, v compute.AttachDetachDataDisksRequest,
			_ *compute.VirtualMachinesClientBeginAttachDetachDataDisksOptions,
		) (azfake.PollerResponder[compute.VirtualMachinesClientAttachDetachDataDisksResponse], failure) {
			return asyncResponse(http.StatusAccepted, compute.VirtualMachinesClientAttachDetachDataDisksResponse{}, c.attachDisks(name, v))
		},
		RetrieveBootDiagnosticsData: func(
			_ context.Context, _, name string, _ *compute.VirtualMachinesClientRetrieveBootDiagnosticsDataOptions,
		) (azfake.Responder[compute.VirtualMachinesClientRetrieveBootDiagnosticsDataResponse], failure) {
			var r compute.VirtualMachinesClientRetrieveBootDiagnosticsDataResponse
			r.SerialConsoleLogBlobURI = new(c.absoluteURL("/blobs/" + name + "?sig=" + Signature))
			_, err := c.vms.get(name)
			return syncResponse(r, err)
		},
	})
}

func (c *call) diskServer() transport {
	return computefake.NewDisksServerTransport(&computefake.DisksServer{
		Get: func(
			_ context.Context, _, name string, _ *compute.DisksClientGetOptions,
		) (azfake.Responder[compute.DisksClientGetResponse], failure) {
			v, err := c.disks.get(name)
			return syncResponse(compute.DisksClientGetResponse{Disk: v}, err)
		},
		NewListByResourceGroupPager: func(
			_ string, _ *compute.DisksClientListByResourceGroupOptions,
		) azfake.PagerResponder[compute.DisksClientListByResourceGroupResponse] {
			var r compute.DisksClientListByResourceGroupResponse
			r.Value, r.NextLink = c.disks.page(c)
			return pageResponse(r, nil)
		},
		BeginCreateOrUpdate: func(
			_ context.Context, _, name string, v compute.Disk, _ *compute.DisksClientBeginCreateOrUpdateOptions,
		) (azfake.PollerResponder[compute.DisksClientCreateOrUpdateResponse], failure) {
			err := c.putDisk(name, &v)
			return asyncResponse(http.StatusOK, compute.DisksClientCreateOrUpdateResponse{Disk: v}, err)
		},
		BeginDelete: func(
			_ context.Context, _, name string, _ *compute.DisksClientBeginDeleteOptions,
		) (azfake.PollerResponder[compute.DisksClientDeleteResponse], failure) {
			return asyncResponse(http.StatusAccepted, compute.DisksClientDeleteResponse{}, c.deleteDisk(name))
		},
		BeginUpdate: func(
			_ context.Context, _, name string, v compute.DiskUpdate, _ *compute.DisksClientBeginUpdateOptions,
		) (azfake.PollerResponder[compute.DisksClientUpdateResponse], failure) {
			return asyncResponse(http.StatusAccepted, compute.DisksClientUpdateResponse{}, c.updateDisk(name, v))
		},
	})
}

func (c *call) skuServer() transport {
	return computefake.NewResourceSKUsServerTransport(&computefake.ResourceSKUsServer{
		NewListPager: func(o *compute.ResourceSKUsClientListOptions) azfake.PagerResponder[compute.ResourceSKUsClientListResponse] {
			return pageResponse(compute.ResourceSKUsClientListResponse{ResourceSKUsResult: listSKUs(deref(deref(o).Filter))}, nil)
		},
	})
}

func (c *call) usageServer() transport {
	return computefake.NewUsageServerTransport(&computefake.UsageServer{
		NewListPager: func(_ string, _ *compute.UsageClientListOptions) azfake.PagerResponder[compute.UsageClientListResponse] {
			return pageResponse(compute.UsageClientListResponse{ListUsagesResult: c.usages(c.vmUsage())}, nil)
		},
	})
}

func (c *call) interfaceServer() transport {
	return networkfake.NewInterfacesServerTransport(&networkfake.InterfacesServer{
		Get: func(
			_ context.Context, _, name string, _ *network.InterfacesClientGetOptions,
		) (azfake.Responder[network.InterfacesClientGetResponse], failure) {
			v, err := c.interfaces.get(name)
			return syncResponse(network.InterfacesClientGetResponse{Interface: v}, err)
		},
		NewListPager: func(_ string, _ *network.InterfacesClientListOptions) azfake.PagerResponder[network.InterfacesClientListResponse] {
			var r network.InterfacesClientListResponse
			r.Value, r.NextLink = c.interfaces.page(c)
			return pageResponse(r, nil)
		},
		BeginCreateOrUpdate: func(
			_ context.Context, _, name string, v network.Interface, _ *network.InterfacesClientBeginCreateOrUpdateOptions,
		) (azfake.PollerResponder[network.InterfacesClientCreateOrUpdateResponse], failure) {
			err := c.putInterface(name, &v)
			return asyncResponse(http.StatusOK, network.InterfacesClientCreateOrUpdateResponse{Interface: v}, err)
		},
		BeginDelete: func(
			_ context.Context, _, name string, _ *network.InterfacesClientBeginDeleteOptions,
		) (azfake.PollerResponder[network.InterfacesClientDeleteResponse], failure) {
			return asyncResponse(http.StatusAccepted, network.InterfacesClientDeleteResponse{}, c.deleteInterface(name))
		},
	})
}

func (c *call) addressServer() transport {
	return networkfake.NewPublicIPAddressesServerTransport(&networkfake.PublicIPAddressesServer{
		Get: func(
			_ context.Context, _, name string, _ *network.PublicIPAddressesClientGetOptions,
		) (azfake.Responder[network.PublicIPAddressesClientGetResponse], failure) {
			v, err := c.addresses.get(name)
			return syncResponse(network.PublicIPAddressesClientGetResponse{PublicIPAddress: v}, err)
		},
		NewListPager: func(
			_ string, _ *network.PublicIPAddressesClientListOptions,
		) azfake.PagerResponder[network.PublicIPAddressesClientListResponse] {
			var r network.PublicIPAddressesClientListResponse
			r.Value, r.NextLink = c.addresses.page(c)
			return pageResponse(r, nil)
		},
		BeginCreateOrUpdate: func(
			_ context.Context, _, name string, v network.PublicIPAddress, _ *network.PublicIPAddressesClientBeginCreateOrUpdateOptions,
		) (azfake.PollerResponder[network.PublicIPAddressesClientCreateOrUpdateResponse], failure) {
			err := c.putAddress(name, &v)
			return asyncResponse(http.StatusOK, network.PublicIPAddressesClientCreateOrUpdateResponse{PublicIPAddress: v}, err)
		},
		BeginDelete: func(
			_ context.Context, _, name string, _ *network.PublicIPAddressesClientBeginDeleteOptions,
		) (azfake.PollerResponder[network.PublicIPAddressesClientDeleteResponse], failure) {
			return asyncResponse(http.StatusAccepted, network.PublicIPAddressesClientDeleteResponse{}, c.deleteAddress(name))
		},
	})
}

func (c *call) securityGroupServer() transport {
	return networkfake.NewSecurityGroupsServerTransport(&networkfake.SecurityGroupsServer{
		Get: func(
			_ context.Context, _, name string, _ *network.SecurityGroupsClientGetOptions,
		) (azfake.Responder[network.SecurityGroupsClientGetResponse], failure) {
			v, err := c.securityGroups.get(name)
			return syncResponse(network.SecurityGroupsClientGetResponse{SecurityGroup: v}, err)
		},
		NewListPager: func(
			_ string, _ *network.SecurityGroupsClientListOptions,
		) azfake.PagerResponder[network.SecurityGroupsClientListResponse] {
			var r network.SecurityGroupsClientListResponse
			r.Value, r.NextLink = c.securityGroups.page(c)
			return pageResponse(r, nil)
		},
		BeginCreateOrUpdate: func(
			_ context.Context, _, name string, v network.SecurityGroup, _ *network.SecurityGroupsClientBeginCreateOrUpdateOptions,
		) (azfake.PollerResponder[network.SecurityGroupsClientCreateOrUpdateResponse], failure) {
			err := c.putSecurityGroup(name, &v)
			return asyncResponse(http.StatusOK, network.SecurityGroupsClientCreateOrUpdateResponse{SecurityGroup: v}, err)
		},
		BeginDelete: func(
			_ context.Context, _, name string, _ *network.SecurityGroupsClientBeginDeleteOptions,
		) (azfake.PollerResponder[network.SecurityGroupsClientDeleteResponse], failure) {
			return asyncResponse(http.StatusAccepted, network.SecurityGroupsClientDeleteResponse{}, c.deleteSecurityGroup(name))
		},
	})
}

func (c *call) appSecurityGroupServer() transport {
	return networkfake.NewApplicationSecurityGroupsServerTransport(&networkfake.ApplicationSecurityGroupsServer{
		Get: func(
			_ context.Context, _, name string, _ *network.ApplicationSecurityGroupsClientGetOptions,
		) (azfake.Responder[network.ApplicationSecurityGroupsClientGetResponse], failure) {
			v, err := c.appSecurityGroups.get(name)
			return syncResponse(network.ApplicationSecurityGroupsClientGetResponse{ApplicationSecurityGroup: v}, err)
		},
		NewListPager: func(
			_ string, _ *network.ApplicationSecurityGroupsClientListOptions,
		) azfake.PagerResponder[network.ApplicationSecurityGroupsClientListResponse] {
			var r network.ApplicationSecurityGroupsClientListResponse
			r.Value, r.NextLink = c.appSecurityGroups.page(c)
			return pageResponse(r, nil)
		},
		BeginCreateOrUpdate: func(
			_ context.Context, _, name string, v network.ApplicationSecurityGroup,
			_ *network.ApplicationSecurityGroupsClientBeginCreateOrUpdateOptions,
		) (azfake.PollerResponder[network.ApplicationSecurityGroupsClientCreateOrUpdateResponse], failure) {
			err := c.putAppSecurityGroup(name, &v)
			return asyncResponse(http.StatusOK, network.ApplicationSecurityGroupsClientCreateOrUpdateResponse{ApplicationSecurityGroup: v}, err)
		},
		BeginDelete: func(
			_ context.Context, _, name string, _ *network.ApplicationSecurityGroupsClientBeginDeleteOptions,
		) (azfake.PollerResponder[network.ApplicationSecurityGroupsClientDeleteResponse], failure) {
			return asyncResponse(http.StatusAccepted, network.ApplicationSecurityGroupsClientDeleteResponse{}, c.deleteAppSecurityGroup(name))
		},
	})
}

func (c *call) networkServer() transport {
	return networkfake.NewVirtualNetworksServerTransport(&networkfake.VirtualNetworksServer{
		Get: func(
			_ context.Context, _, name string, _ *network.VirtualNetworksClientGetOptions,
		) (azfake.Responder[network.VirtualNetworksClientGetResponse], failure) {
			v, err := c.networks.get(name)
			return syncResponse(network.VirtualNetworksClientGetResponse{VirtualNetwork: v}, err)
		},
		NewListPager: func(
			_ string, _ *network.VirtualNetworksClientListOptions,
		) azfake.PagerResponder[network.VirtualNetworksClientListResponse] {
			var r network.VirtualNetworksClientListResponse
			r.Value, r.NextLink = c.networks.page(c)
			return pageResponse(r, nil)
		},
	})
}
