package main

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/provisionr/provisionr/client"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newPool() resource.Resource {
	return &poolResource{object{
		empty: &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{}}},
		get: func(ctx context.Context, api *client.Client, name string) (*provisionrv1.Object, error) {
			pool, err := api.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: name})
			return &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: pool}}, err
		},
		delete: func(ctx context.Context, api *client.Client, name, fingerprint string) error {
			_, err := api.Pools.DeletePool(ctx, &provisionrv1.DeletePoolRequest{Name: name, Fingerprint: fingerprint})
			return err
		},
	}}
}

func newNetwork() resource.Resource {
	return &object{
		empty: &provisionrv1.Object{Kind: &provisionrv1.Object_Network{Network: &provisionrv1.Network{}}},
		get: func(ctx context.Context, api *client.Client, name string) (*provisionrv1.Object, error) {
			network, err := api.Infra.GetNetwork(ctx, &provisionrv1.GetObjectRequest{Name: name})
			if network.GetWritten() != nil {
				network.Spec = network.Written // Use the spec as the user wrote it, so that values from the cloud do not show as drift.
			}
			return &provisionrv1.Object{Kind: &provisionrv1.Object_Network{Network: network}}, err
		},
		delete: func(ctx context.Context, api *client.Client, name, fingerprint string) error {
			_, err := api.Infra.DeleteInfra(ctx, &provisionrv1.DeleteInfraRequest{Kind: "networks", Name: name, Fingerprint: fingerprint})
			return err
		},
	}
}

func newZone() resource.Resource {
	return &object{
		empty: &provisionrv1.Object{Kind: &provisionrv1.Object_Zone{Zone: &provisionrv1.Zone{}}},
		get: func(ctx context.Context, api *client.Client, name string) (*provisionrv1.Object, error) {
			zone, err := api.Infra.GetZone(ctx, &provisionrv1.GetObjectRequest{Name: name})
			return &provisionrv1.Object{Kind: &provisionrv1.Object_Zone{Zone: zone}}, err
		},
		delete: func(ctx context.Context, api *client.Client, name, fingerprint string) error {
			_, err := api.Infra.DeleteInfra(ctx, &provisionrv1.DeleteInfraRequest{Kind: "zones", Name: name, Fingerprint: fingerprint})
			return err
		},
	}
}

func newWorkflow() resource.Resource {
	return &object{
		empty: &provisionrv1.Object{Kind: &provisionrv1.Object_Workflow{Workflow: &provisionrv1.Workflow{}}},
		get: func(ctx context.Context, api *client.Client, name string) (*provisionrv1.Object, error) {
			workflow, err := api.Workflows.GetWorkflow(ctx, &provisionrv1.GetObjectRequest{Name: name})
			return &provisionrv1.Object{Kind: &provisionrv1.Object_Workflow{Workflow: workflow}}, err
		},
		delete: func(ctx context.Context, api *client.Client, name, fingerprint string) error {
			_, err := api.Workflows.DeleteWorkflow(ctx, &provisionrv1.DeleteWorkflowRequest{Name: name, Fingerprint: fingerprint})
			return err
		},
	}
}
